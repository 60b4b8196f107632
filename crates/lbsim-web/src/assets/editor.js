// The text editor for the scenario, with the list of its errors.
'use strict';

/** The pause in typing after which the text is animated. */
const TYPING_PAUSE_MS = 300;

let scenarioErrors = [];
let typingTimer;

const editorText = () => $('#toml').value;

function setEditorText(text) {
  clearTimeout(typingTimer);
  $('#toml').value = text;
  followText();
}

/** Updates what depends on the editor's text, whether or not that text is valid. */
function followText() {
  rememberFleet();
  showLines();
  $('#undo').disabled = !undoStack.length && !hasUnappliedText();
  $('#redo').hidden = !redoStack.length;
}

const submitEditorText = () => requestChange('text', () => ({}));

/** Returns the line of an error in the scenario. An error without a column is in a trace instead. */
const lineOf = ({ line, column }) => (column ? line : undefined);

/**
 * Updates the invisible copy of the text behind the `<textarea>`. The copy wraps in the same way, so
 * it can number the lines, mark those with errors, and give the editor its height.
 */
function showLines() {
  const lines = editorText().split('\n');
  const copy = $('#lines');
  setChildCount(copy, lines.length, () => createElement('div'));

  const invalid = new Set(scenarioErrors.map(lineOf));
  lines.forEach((line, index) => {
    setText(copy.children[index], line);
    copy.children[index].classList.toggle('invalid', invalid.has(index + 1));
  });
}

/** Lists the `errors` of the editor's text. The controls are disabled while there are any. */
function showErrors(errors) {
  scenarioErrors = errors;
  followText();
  $('#errors').replaceChildren(...errors.map(createErrorEntry));
  if (errors.length && current.toml !== null)
    $('#errors').append(createElement('p', {}, 'The animation shows the last valid version.'));
  $('#controls').disabled = errors.length > 0 || current.toml === null;
  $('#blocked').textContent = errors.length ? FIX_ERRORS_FIRST : '';
}

/** Returns the lines that follow the message of an error. */
const formatHint = ({ notes = [], allowed, fix }) =>
  notes.map(note => `\nNote: ${note}`).join('') +
  (allowed ? `\nAllowed: ${allowed}` : '') +
  (fix ? `\nHelp: ${fix}` : '');

/** Returns an error's message, with a button that goes to its line and a button for each fix. */
function createErrorEntry(error) {
  const entry = createElement('div', {}, createElement('b', {}, error.message), formatHint(error));
  if (!lineOf(error)) return entry;

  const createButton = (label, onclick) =>
    createElement('button', { className: 'plain', onclick }, label);
  entry.prepend(
    createButton(`Line ${error.line}`, () => selectError(error)),
    ' ',
  );
  for (const fix of (error.line === error.end_line && error.quick_fixes) || []) {
    const label = fix.add_line ? `Add ${fix.add_line}` : `Use ${fix.replace}`;
    const button = createButton(label, () => applyQuickFix(fix, error));
    button.classList.add('fix');
    entry.append(' ', button);
  }
  return entry;
}

/** Returns the offset in the editor's text of a line and a column, which start at 1. */
function findOffset(line, column) {
  const lines = editorText().split('\n');
  // Columns count characters, not UTF-16 units.
  const start = [...(lines[line - 1] ?? '')].slice(0, column - 1).join('');
  return [...lines.slice(0, line - 1), start].join('\n').length;
}

function selectError({ line, column, end_line, end_column }) {
  $('#toml').focus({ preventScroll: true });
  $('#toml').setSelectionRange(findOffset(line, column), findOffset(end_line, end_column));
  $('#lines').children[line - 1]?.scrollIntoView({ block: 'center' });
}

/** Applies one of the `quick_fixes` of an error to its line. */
function applyQuickFix({ replace, add_line }, error) {
  selectError(error);
  const lineEnd = findOffset(error.line, Infinity);
  if (add_line) $('#toml').setRangeText(`\n${add_line}`, lineEnd, lineEnd, 'end');
  else $('#toml').setRangeText(replace);
  $('#toml').oninput();
}

/** Shows the panel `controls` or `text`. */
function showPanel(name) {
  for (const tab of $('aside > .choice').children) {
    tab.ariaPressed = tab.value === name;
    $(`#${tab.value}`).hidden = tab.value !== name;
  }
}

function initEditor() {
  $('#toml').oninput = () => {
    redoStack = [];
    followText();
    // The positions of the fixes are those in the text before this input.
    for (const fix of document.querySelectorAll('#errors .fix')) fix.disabled = true;
    clearTimeout(typingTimer);
    typingTimer = setTimeout(submitEditorText, TYPING_PAUSE_MS);
  };
  for (const tab of $('aside > .choice').children) tab.onclick = () => showPanel(tab.value);
}
