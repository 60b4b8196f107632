// ESLint's recommended rules for the scripts of the reports, the web page and the website.
// Run them with `cargo xtask eslint`.
'use strict';

const fs = require('node:fs');
const js = require('@eslint/js');
const espree = require('espree');
const globals = require('globals');

const WORKER = 'xtask/site/worker.js';

const scriptsIn = directory =>
  fs
    .readdirSync(directory)
    .filter(name => !name.startsWith('.'))
    .map(name => `${directory}/${name}`)
    .filter(file => file.endsWith('.js') && file !== WORKER);

/** Returns the top-level names of a script, as entries of ESLint's `globals`. */
function declaredGlobals(file) {
  const { body } = espree.parse(fs.readFileSync(file, 'utf8'), { ecmaVersion: 'latest' });
  return body.flatMap(statement =>
    (statement.declarations ?? [statement])
      .flatMap(({ id }) => id?.elements ?? id ?? [])
      .map(({ name }) => [name, statement.kind === 'let' ? 'writable' : 'readonly']),
  );
}

/** Lets each of `scripts` use the top-level names of the others, and those of `libraries`. */
function shareScope(scripts, libraries = []) {
  return scripts.map(file => {
    const others = [...libraries, ...scripts].filter(other => other !== file);
    const shared = Object.fromEntries(others.flatMap(declaredGlobals));
    return { files: [file], languageOptions: { globals: { ...globals.browser, ...shared } } };
  });
}

const player = scriptsIn('crates/lbsim-report/src/html/player');

module.exports = [
  // Editors and file managers leave hidden files, such as `.#page.js`.
  { ignores: ['**/.*'] },
  js.configs.recommended,
  {
    languageOptions: { sourceType: 'script' },
    rules: {
      // Another script may use a top-level name.
      'no-unused-vars': ['error', { vars: 'local', ignoreRestSiblings: true }],
      'one-var': ['error', 'never'],
    },
  },
  ...shareScope(player),
  ...shareScope(scriptsIn('crates/lbsim-report/src/html'), player),
  ...shareScope(scriptsIn('crates/lbsim-web/src/assets'), [...player, 'xtask/site/engine.js']),
  ...shareScope(scriptsIn('xtask/site'), player),
  { files: [WORKER], languageOptions: { globals: globals.worker } },
];
