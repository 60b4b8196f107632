// The requests that change the page. Its state is the text in the editor: a control edits that
// text, and every change of the text requests a new animation.
'use strict';

/** The latest animation, unless the open scenario has never been valid. */
let animation;
/**
 * The last valid version of the open scenario:
 * - `toml`: its text, or `null` if there is none
 * - `sides`: the policies shown, or an empty array for the first two of the scenario
 */
let current = { toml: null, sides: [] };
let undoStack = [];
/** What Undo has removed since the last change: the `text` of the editor, and its `lastValid` version. */
let redoStack = [];

/** The longest time for which a change waits until the animation of the previous one is shown. */
const MAX_WAIT_MS = 500;
const FIX_ERRORS_FIRST = 'The scenario file has errors. Fix them first.';

/** The changes that wait for the current request, by their key. */
const pendingChanges = new Map();
let isRequesting = false;
/** Cancels the latest request. */
let requestAbort;
/** Cancels the stream of `animation`, which goes on if a later request is rejected. */
let animationAbort;
let lastChangeKey;

/** Replaces the scenario, and animates it with a `change` as `requestChange` describes it. */
function openScenario(toml, sides, change = {}) {
  undoStack = [];
  redoStack = [];
  replaceText({ toml: null, sides }, toml);
  requestChange('open', () => change);
}

/** Reverts the text to its last valid version, or else reverts the last change. */
function undo() {
  const previous = hasUnappliedText() ? current : undoStack.pop();
  if (!previous) return;
  redoStack.push({ text: editorText(), lastValid: current });
  replaceText(previous, previous.toml);
  submitEditorText();
}

/** Brings back what the last Undo has removed, even a text with errors. */
function redo() {
  const next = redoStack.pop();
  if (!next) return;
  if (!isSameVersion(next.lastValid, current)) undoStack.push(current);
  replaceText(next.lastValid, next.text);
  submitEditorText();
}

const isSameVersion = (a, b) => JSON.stringify(a) === JSON.stringify(b);

const hasUnappliedText = () => current.toml !== null && current.toml !== editorText();

/** Puts `toml` into the editor, and drops the changes to the old text that are in flight. */
function replaceText(lastValid, toml) {
  pendingChanges.clear();
  requestAbort?.abort();
  [current, lastChangeKey] = [lastValid, undefined];
  setEditorText(toml);
  showErrors([]);
}

/** Requests a change that is an undo step of its own, such as that of a button. */
const requestSingleChange = buildChange => requestChange(Symbol(), buildChange);

/**
 * Requests a new animation of the editor's text.
 *
 * `buildChange()` returns any of `sides` and `edits`, or the `refusal` that makes the change
 * impossible. It can also return `onResults`, which is called with the complete animation.
 *
 * Changes wait while a request is running, and a newer one replaces a waiting one with the same
 * `key`. Consecutive changes with the same `key` form one undo step, unless the user has typed them.
 */
async function requestChange(key, buildChange) {
  pendingChanges.set(key, buildChange);
  if (isRequesting) return;

  isRequesting = true;
  for (const [key, buildChange] of pendingChanges) {
    pendingChanges.delete(key);
    try {
      const change =
        scenarioErrors.length && key !== 'text' ? { refusal: FIX_ERRORS_FIRST } : buildChange();
      if (change.refusal) discardChange(change.refusal);
      else await loadAnimation(key, change);
    } catch (error) {
      if (error.name === 'AbortError') continue;
      discardChange(describeFailure(error));
    }
  }
  isRequesting = false;
}

/** Requests and shows the animation for one change. `requestChange` describes the arguments. */
async function loadAnimation(key, { sides = current.sides, edits = [], onResults }) {
  stopRun();
  const abort = (requestAbort = new AbortController());
  const toml = editorText();
  const previous = edits.length ? undefined : (current.toml ?? toml);
  const body = JSON.stringify({ toml, previous, sides, edits });

  const response = await callApi('/animation', body, abort.signal);
  if (response.status === 422) {
    const rejection = await response.json();
    abort.signal.throwIfAborted();
    if (edits.length) return rejectEdits(rejection);
    // The positions of the errors are those in the text of the request.
    if (editorText() === toml) rejectText(rejection);
    return;
  }

  animationAbort?.abort();
  animationAbort = abort;
  const next = await player.show(response.body);
  abort.signal.throwIfAborted();

  animation = next;
  recordVersion(key, { toml: next.scenario, sides: next.sides.map(({ policy }) => policy) });
  // A text that the user has typed in the meantime wins over the edits.
  if (editorText() === toml && next.scenario !== toml) setEditorText(next.scenario);
  rememberFleet();
  $('#animation').classList.remove('empty');
  showErrors([]);
  showControls();

  next.shown.then(
    () => next === animation && notify(''),
    () => {},
  );
  next.complete.then(
    () => {
      onResults?.(next);
      scheduleRun();
    },
    error => {
      if (error.name !== 'AbortError') notify(`The simulation stopped: ${error.message}`);
    },
  );

  const timeout = new Promise(resolve => setTimeout(resolve, MAX_WAIT_MS, 'late'));
  if ((await Promise.race([next.shown, timeout])) === 'late') notify('Simulating…');
}

/** Makes `version` the last valid one, and lets the user undo the change with this `key`. */
function recordVersion(key, version) {
  const isChanged = current.toml !== null && !isSameVersion(version, current);
  if (isChanged) {
    if (key !== lastChangeKey || key === 'text') undoStack.push(current);
    lastChangeKey = key;
    redoStack = [];
  }
  current = version;
}

/** Puts the controls back to the last valid version, and says why. */
function discardChange(reason) {
  if (current.toml === null) showOnlyText();
  else {
    showControls();
    scheduleRun();
  }
  notify(reason);
}

/** Shows why the change of a control was rejected. */
function rejectEdits({ errors: [error], toml, too_large }) {
  discardChange(too_large ? '' : formatRefusal(error.message));
  if (too_large) offerLocalRun(error, toml);
}

/** Shows the errors of the editor's text. */
function rejectText({ errors }) {
  showErrors(errors);
  discardChange('');
  if (!animation) $('.sentence').textContent = 'The scenario file has errors.';
}

/** Shows the editor, and hides the animation, which is that of another scenario. */
function showOnlyText() {
  animationAbort?.abort();
  animation = undefined;
  player.animation = null;
  $('#animation').classList.add('empty');
  showAbout();
  showPanel('text');
}
