// The state of the page, and the requests that change it. The scenario is held as TOML text, and
// every change of it requests a new animation.
'use strict';

/** The latest animation. */
let animation;
/**
 * The inputs of the latest animation:
 * - `toml`: the scenario
 * - `sides`: the policies shown, or an empty array for the first two of the scenario
 */
let current = { toml: '', sides: [] };
let undoStack = [];

/** The longest time for which a change waits until the animation of the previous one is shown. */
const MAX_WAIT_MS = 500;

/** The changes that wait for the current request, by their key. */
const pendingChanges = new Map();
let isRequesting = false;
/** Cancels the request for the latest animation. */
let animationAbort;
let lastChangeKey;

/**
 * Requests a new animation.
 *
 * `buildChange()` returns any of `toml`, `sides` and `edits`. It can also return `onResults`, which
 * is called with the complete animation.
 *
 * Changes wait while a request is running, and a newer one replaces a waiting one with the same
 * `key`. The key `open` replaces the scenario, and is not a step that the user can undo.
 */
async function requestChange(key, buildChange) {
  if (scenarioErrors.length && !['text', 'undo', 'open'].includes(key))
    return notify('The scenario file has errors. Fix them first, or click Undo.');

  pendingChanges.set(key, buildChange);
  if (isRequesting) return;

  isRequesting = true;
  for (const [key, buildChange] of pendingChanges) {
    pendingChanges.delete(key);
    try {
      await loadAnimation(key, buildChange());
    } catch (error) {
      if (error.name === 'AbortError') continue;
      notify(
        !isSite && error instanceof TypeError
          ? 'No response from `lbsim ui`. It has stopped, or another tab is using it.'
          : error.message,
      );
      if (animation) scheduleRun();
    }
  }
  isRequesting = false;
}

/** Requests and shows the animation for one change. `requestChange` describes the arguments. */
async function loadAnimation(key, { toml, sides = current.sides, edits = [], onResults }) {
  animationAbort?.abort();
  stopRun();
  animationAbort = new AbortController();

  const response = await callApi(
    '/animation',
    JSON.stringify({ toml: toml ?? current.toml, sides, edits }),
    animationAbort.signal,
  );
  if (response.status === 422) return showRejection(await response.json(), toml, key);

  const next = await player.show(response.body);
  // Repeated changes of the same control form one undo step.
  if (animation && !['undo', 'open', lastChangeKey].includes(key)) undoStack.push(current);
  animation = next;
  lastChangeKey = key;
  current = { toml: animation.scenario, sides };

  if (key !== 'text') setEditorText(current.toml);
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

/**
 * Shows why a scenario was rejected. Errors in a text appear in the editor. An invalid change from
 * a control is discarded.
 */
function showRejection({ errors, toml: edited, too_large }, toml, key) {
  const isTyped = key === 'text';
  const isOpening = key === 'open';
  // After a failed opening, the animation still shows the previous fleet.
  if (animation && !isOpening) scheduleRun();

  const sizeError = too_large && errors[0];
  if (sizeError && !isTyped) {
    if (animation) showControls();
    if (animation && isOpening) history.back();
    return offerLocalRun(sizeError, edited);
  }

  if (toml === undefined) {
    showControls();
    return notify(`${errors[0].message}${formatHint(errors[0])}`);
  }

  if (!isTyped) {
    setEditorText(toml);
    $('[value=text]').click();
  }
  showErrors(errors);
  const note = animation ? ' The animation shows the last valid version.' : '';
  notify(`The scenario has ${pluralize(errors.length, 'error')}.${note}`);
}

/** Returns the lines that follow the message of an error. */
const formatHint = ({ notes = [], allowed, fix }) =>
  notes.map(note => `\nNote: ${note}`).join('') +
  (allowed ? `\nAllowed: ${allowed}` : '') +
  (fix ? `\nHelp: ${fix}` : '');

/** Reverts the text if it has errors, and otherwise the last change. */
function undo() {
  const previous = scenarioErrors.length && animation ? current : undoStack.pop();
  if (!previous) return;
  showErrors([]);
  requestChange('undo', () => previous);
}
