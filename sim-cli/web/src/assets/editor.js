// The text editor for the scenario. It shows each error below its line.
'use strict';

let scenarioErrors = [],
  typingTimer;
/**
 * Returns the lines of the editor. Each is its own element, so that it can make room for errors.
 */
const editorLines = () => [...$('#toml').children];
const editorText = () =>
  editorLines()
    .map(line => line.textContent)
    .join('\n');
function setEditorText(text) {
  $('#toml').replaceChildren(
    ...text.split('\n').map(line => createElement('div', {}, line || createElement('br'))),
  );
}
/** Returns the names of the `[policy.NAME]` sections in a scenario. */
const policySections = toml =>
  [...toml.matchAll(/^\s*\[policy\.(?:([\w-]+)|"(.+?)")\]/gm)].map(
    ([, name, quoted]) => name ?? quoted,
  );
/**
 * Animates the editor's text. A policy that was just added is shown, and a deleted one is dropped.
 */
const submitEditorText = () =>
  requestChange('text', () => {
    const toml = editorText(),
      before = policySections(current.toml),
      after = policySections(toml);
    const isKept = name => after.includes(name) || !before.includes(name);
    const added = after.find(name => !before.includes(name)),
      first = animation?.editableSides.map(({ policy }) => policy).find(isKept);
    if (added && first && added !== first) return { toml, sides: [first, added] };
    return { toml, sides: current.sides.every(isKept) ? current.sides : [] };
  });

function showErrors(errors) {
  scenarioErrors = errors;
  $('#undo').disabled = !undoStack.length && !errors.length;
  for (const line of editorLines()) line.removeAttribute('style');
  $('#errors').replaceChildren();
  for (const error of scenarioErrors) {
    const line = editorLines()[Math.min(error.line ?? 1, editorLines().length) - 1];
    const padding = parseFloat(line.style.paddingBottom || 0);
    const buttons = quickFixes(error).map(([name, ...change]) =>
      createElement('button', {
        className: 'plain',
        textContent: name,
        onclick: () => applyQuickFix(line, ...change),
      }),
    );
    const message = createElement(
      'div',
      {},
      createElement('b', {}, error.text),
      `${formatHint(error)} `,
      ...buttons,
    );
    $('#errors').append(message);
    message.style.top = `${line.offsetTop + line.offsetHeight}px`;
    line.style.paddingBottom = `${padding + message.offsetHeight}px`;
    line.style.backgroundSize = '100% 1.5em';
  }
}

/**
 * Returns the replacements that an error's hint suggests, as in "did you mean `count`?" or "add
 * count = 5". Each is an array of a button label, a start column, an end column and the new text.
 */
function quickFixes({ fix, line, column, end_line, end_column }) {
  const added = /^add (.+ = .+)$/.exec(fix ?? '');
  if (added) return [[`Add ${added[1]}`, Infinity, Infinity, `\n${added[1]}`]];
  if (line !== end_line || !/^(did you mean|write) ["`]/.test(fix ?? '')) return [];
  return [...fix.matchAll(/`([^`]+)`|("[^"]+")/g)].map(([, key, value]) => [
    `Use ${key ?? value}`,
    column - 1,
    end_column - 1,
    key ?? value,
  ]);
}

function applyQuickFix(line, start, end, value) {
  const old = line.textContent,
    repaired = old.slice(0, start) + value + old.slice(end);
  line.replaceWith(...repaired.split('\n').map(line => createElement('div', {}, line)));
  submitEditorText();
}

function initEditor() {
  const toml = $('#toml');
  toml.oninput = () => {
    // The drill must not replace the text while the user types.
    followsWorst = false;
    current.test &&= { ...current.test, isChanged: true };
    clearTimeout(typingTimer);
    typingTimer = setTimeout(submitEditorText, 300);
  };
  toml.onpaste = event => {
    event.preventDefault();
    document.execCommand('insertText', false, event.clipboardData.getData('text/plain'));
  };
  const tabs = document.querySelectorAll('aside > .choice button');
  for (const tab of tabs) {
    tab.onclick = () => {
      for (const other of tabs) {
        other.setAttribute('aria-pressed', other === tab);
        $(`#${other.value}`).hidden = other !== tab;
      }
      showErrors(scenarioErrors);
    };
  }
}
