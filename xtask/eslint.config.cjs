// ESLint's recommended rules for the scripts of the reports, the web page, the website and their tests.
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
const report = scriptsIn('crates/lbsim-report/src/html');
const page = scriptsIn('crates/lbsim-web/src/assets');
const site = scriptsIn('xtask/site');
const tests = ['browser', 'support'].flatMap(name => scriptsIn(`sim-cli/tests/all/${name}`));

module.exports = [
  // Editors and file managers leave hidden files, such as `.#page.js`.
  { ignores: ['**/.*'] },
  js.configs.recommended,
  {
    languageOptions: { sourceType: 'script' },
    rules: {
      // Another script may use a top-level name, or assign it.
      'no-unassigned-vars': 'off',
      'no-unused-vars': ['error', { vars: 'local', ignoreRestSiblings: true }],
      'one-var': ['error', 'never'],
    },
  },
  ...shareScope(player),
  ...shareScope(report, player),
  ...shareScope(page, [...player, 'xtask/site/engine.js']),
  ...shareScope(site, player),
  ...shareScope(tests, [...player, ...report, ...page, ...site]),
  { files: [WORKER], languageOptions: { globals: globals.worker } },
  { files: ['**/*.mjs'], languageOptions: { sourceType: 'module', globals: globals.node } },
];
