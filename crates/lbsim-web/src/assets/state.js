// The state of the page, and the requests that change it. The scenario is held as TOML text, and
// every change of it requests a new animation.
'use strict';

const $ = selector => document.querySelector(selector);
/** Creates an element with the given properties and children. */
function createElement(name, fields = {}, ...content) {
  const created = Object.assign(document.createElement(name), fields);
  created.append(...content);
  return created;
}
/** Splits a text into DOM nodes, with the parts in backticks as `<code>`. */
const withCodeSpans = text =>
  text.split('`').map((part, index) => (index % 2 ? createElement('code', {}, part) : part));
/** Returns one `<p>` for each paragraph of a text. */
const paragraphs = text =>
  text.split('\n\n').map(paragraph => createElement('p', {}, ...withCodeSpans(paragraph)));
/** Returns a table row with a heading and cells. */
const tableRow = (heading, ...cells) =>
  createElement(
    'tr',
    {},
    createElement('th', {}, ...withBreakPoints(heading)),
    ...cells.map(cell => createElement('td', {}, cell)),
  );
const quote = text => `"${text}"`;
const tomlDuration = time_s => quote(`${Math.round(time_s * 1000)}ms`);

/** The token that `lbsim ui` requires, and the latest animation. */
let token, animation;
/**
 * The inputs of the latest animation:
 * - `toml`: the scenario
 * - `sides`: the policies shown, or an empty array for the first two of the scenario
 */
let current = { toml: '', sides: [] };
let undoStack = [];

// ---- API ----------------------------------------------------------------------------------------

/** Whether this is the static website, where `engine.js` runs lbsim inside the browser. */
const isSite = typeof engine === 'function';

/** Sends a request to the API. Throws on errors, except for status 422, which callers display. */
async function callApi(path, body, signal) {
  const method = body === undefined ? 'GET' : 'POST',
    headers = { 'x-lbsim-token': token };
  const response = await (isSite
    ? engine(path, body, signal)
    : fetch(path, { method, headers, body, signal }));
  if (!response.ok && response.status !== 422)
    throw new Error((await response.json()).errors[0].text);
  return response;
}

/** Encodes a state for a URL: as JSON, deflated, in base64url. */
async function encodeState(state) {
  const stream = new Blob([JSON.stringify(state)])
    .stream()
    .pipeThrough(new CompressionStream('deflate-raw'));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  return btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''))
    .replaceAll('+', '-')
    .replaceAll('/', '_');
}
async function decodeState(text) {
  const bytes = Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), letter =>
    letter.charCodeAt(0),
  );
  const state = await new Response(
    new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate-raw')),
  ).json();
  const { toml, sides } = state,
    isText = text => typeof text === 'string';
  // Anyone can craft a link, and each side costs a simulation.
  if (!isText(toml) || !Array.isArray(sides) || sides.length > 2 || !sides.every(isText))
    throw new Error('invalid state');
  return state;
}

// ---- Changes ------------------------------------------------------------------------------------

const pendingChanges = new Map();
let isRequesting = false,
  animationAbort,
  lastChangeKey;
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

  // Wait until the animation is shown, but let the next change proceed after half a second.
  const timeout = new Promise(resolve => setTimeout(resolve, 500, 'late'));
  if ((await Promise.race([next.shown, timeout])) === 'late') notify('Simulating…');
}

/**
 * Shows why a scenario was rejected. Errors in a text appear in the editor. An invalid change from
 * a control is discarded.
 */
function showRejection({ errors, toml: edited, too_large }, toml, key) {
  const isTyped = key === 'text',
    isOpening = key === 'open';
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

const formatHint = ({ notes = [], allowed, fix }) =>
  notes.map(note => `\nNote: ${note}`).join('') +
  (allowed ? `\nAllowed: ${allowed}` : '') +
  (fix ? `\nHelp: ${fix}` : '');

/** Offers to save a scenario that is too large to animate, and to run it on the command line. */
function offerLocalRun({ text, allowed }, toml) {
  const dialog = $('#large'),
    name = fileName(toml),
    command = `lbsim run ${name}`;
  dialog.querySelector('p').textContent = `${text}${formatHint({ allowed })}`;
  dialog.querySelector('code').textContent = command;
  const [saveButton, copyButton] = dialog.querySelectorAll('button');
  saveButton.textContent = `Save ${name}`;
  saveButton.onclick = () => saveScenario(toml);
  copyButton.onclick = () => copyToClipboard(command, 'Copied.');
  dialog.showModal();
}

const fileName = toml => `${/^name *= *"([\w.-]+)"/m.exec(toml)?.[1] ?? 'fleet'}.toml`;
function saveScenario(toml) {
  const download = fileName(toml),
    href = URL.createObjectURL(new File([toml], download));
  createElement('a', { href, download }).click();
  URL.revokeObjectURL(href);
}
/** Copies a text, and then shows `message`. */
async function copyToClipboard(text, message) {
  try {
    await navigator.clipboard.writeText(text);
    notify(message);
    setTimeout(() => $('#notice').textContent === message && notify(''), 4000);
  } catch {
    notify('The browser blocked access to the clipboard.');
  }
}

/**
 * Shows a message on top of the page, so that the layout does not shift. An empty text hides it.
 */
function notify(text) {
  const notice = $('#notice');
  notice.replaceChildren(...withCodeSpans(text));
  // Reopening the popover raises it above any open dialog.
  notice.togglePopover(false);
  notice.togglePopover(Boolean(text));
  if (!player.animation && text) $('.sentence').textContent = text;
}

/** Reverts the text if it has errors, and otherwise the last change. */
function undo() {
  const previous = scenarioErrors.length && animation ? current : undoStack.pop();
  if (!previous) return;
  showErrors([]);
  requestChange('undo', () => previous);
}
