// The page of `lbsim ui` holds a scenario as text; each change of it asks the program for a new film.
'use strict';

const $ = selector => document.querySelector(selector);
/** An element with fields and content. */
function make(name, fields = {}, ...content) {
  const element = Object.assign(document.createElement(name), fields);
  element.append(...content);
  return element;
}
/** A text whose parts in backticks are code. */
const coded = text => text.split('`').map((part, index) => index % 2 ? make('code', {}, part) : part);
const quoted = text => `"${text}"`;
const milliseconds = time_s => quoted(`${Math.round(time_s * 1000)}ms`);

let token, film;
/** What the film was made of: `toml`, the policies of its `sides` (none: the first two of the scenario), and the
 *  `accident` of the list that happens, if so. `fleet` is what accidents happen to: `toml`, the `edits` since, and the user's `file`. */
let now = { toml: '', sides: [], accident: null, fleet: null };
let past = [];

// ---- Program ----------------------------------------------------------------------------------------------------

/** On a web site, the program is a part of it: see `engine.js`. */
const isSite = typeof engine === 'function';

/** Asks the program; errors of a scenario are an answer. */
async function ask(path, body, signal) {
  const method = body === undefined ? 'GET' : 'POST', headers = { 'x-lbsim-token': token };
  const response = await (isSite ? engine(path, body, signal) : fetch(path, { method, headers, body, signal }));
  if (!response.ok && response.status !== 422) throw new Error((await response.json()).errors[0].text);
  return response;
}

/** The state as a part of an address: JSON, deflated, in base64url. */
async function pack(state) {
  const stream = new Blob([JSON.stringify(state)]).stream().pipeThrough(new CompressionStream('deflate-raw'));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  return btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join('')).replaceAll('+', '-').replaceAll('/', '_');
}
async function unpack(text) {
  const bytes = Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), letter => letter.charCodeAt(0));
  const state = await new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate-raw'))).json();
  const { toml, sides } = state, isText = text => typeof text === 'string';
  // Each side is a run, and anybody can write a link.
  if (!isText(toml) || !Array.isArray(sides) || sides.length > 2 || !sides.every(isText)) throw new Error('no fleet');
  return state;
}

// ---- Changes ----------------------------------------------------------------------------------------------------

const wanted = new Map();
let isAsking = false, running, last;
/** Asks for a new film. `make()` gives what is new: `toml`, `sides`, `edits`, `accident` or `fleet`; or nothing. While a film
 *  is made, only the newest change with the same `key` waits. All but `drill` and `open` are the user's. */
async function change(key, make) {
  if (key === 'drill' && errors.length) return;
  if (!['drill', 'open'].includes(key)) follows = false;
  if (errors.length && !['text', 'undo', 'open'].includes(key)) return tell('First correct the scenario, or undo.');
  wanted.set(key, make);
  if (isAsking) return;
  isAsking = true;
  for (const [key, make] of wanted) {
    wanted.delete(key);
    try {
      const next = make();
      if (next) await simulate(key, next);
    } catch (error) {
      if (error.name === 'AbortError') continue;
      tell(!isSite && error instanceof TypeError ? 'No answer: lbsim ui has ended, or another tab uses it.' : error.message);
      if (film) waitForRun();
    }
  }
  isAsking = false;
}

/** Whether an edit is of the fleet: faults and other policies are those of one film. */
const lasts = ({ set, remove }) => !(set ?? remove ?? 'faults').startsWith('faults');

async function simulate(key, { toml, sides = now.sides, edits = [], accident, fleet }) {
  const isChanged = key === 'text' || !edits.every(lasts);
  if (accident === undefined) accident = now.accident && isChanged ? { ...now.accident, isChanged } : now.accident;
  fleet ??= toml === undefined || accident
    ? { ...now.fleet, edits: [...now.fleet.edits, ...edits.filter(lasts)] }
    : { toml, edits, file: key === 'text' ? now.fleet?.file : undefined };
  running?.abort();
  stopRun();
  running = new AbortController();
  const response = await ask('/animation', JSON.stringify({ toml: toml ?? now.toml, sides, edits }), running.signal);
  if (response.status === 422) return refuse(await response.json(), toml, key);
  const next = await player.show(response.body);
  // The line that joins an accident is no step to undo.
  const step = key !== 'drill' ? key : now.accident ? last : 'accident';
  if (film && !['undo', 'open', last].includes(step)) past.push(now);
  [film, last] = [next, step];
  now = { toml: film.scenario, sides, accident, fleet };
  keepDrilling(key === 'open' ? 0 : 700);
  if (key !== 'text') write(now.toml);
  showErrors([]);
  showControls();
  next.shown.then(() => next === film && tell(isStory() ? '' : film.warnings.join(' ')), () => {});
  next.complete.then(() => waitForRun(), error => {
    if (error.name !== 'AbortError') tell(`The simulation has ended: ${error.message}`);
  });
  // Films follow each other as fast as they can be seen; one that takes longer gives way to a newer one.
  const late = new Promise(resolve => setTimeout(resolve, 500, 'late'));
  if (await Promise.race([next.shown, late]) === 'late' && key !== 'drill') tell('Simulating …');
}

/** Errors of a text stand in it. Those of a control change nothing. */
function refuse({ errors: found, toml: edited }, toml, key) {
  const isTyped = key === 'text', isOpening = key === 'open';
  if (isOpening) follows = false; // The film is that of another fleet.
  else if (film) waitForRun();
  const large = found.find(({ fix }) => fix?.includes('`lbsim run`'));
  if (large && !isTyped) {
    if (film) showControls();
    if (film && isOpening) history.back();
    return handOver(large, edited);
  }
  if (toml === undefined) {
    showControls();
    return tell(`${found[0].text}${help(found[0])}`);
  }
  if (!isTyped) {
    write(toml);
    $('[value=text]').click();
  }
  showErrors(found);
  const count = found.length > 1 ? `${found.length} errors` : 'An error';
  tell(`${count} in the scenario${film ? '. The film is that of the text before' : ''}.`);
}

const help = ({ allowed, fix }) => (allowed ? `; allowed: ${allowed}` : '') + (fix ? `; ${fix}` : '');

/** What is too much for the page runs on the user's machine. */
function handOver({ text, allowed }, toml) {
  const dialog = $('#large'), name = fileName(toml), command = `lbsim run ${name}`;
  dialog.querySelector('p').textContent = `${text}${help({ allowed })}.`;
  dialog.querySelector('code').textContent = command;
  const [saves, copies] = dialog.querySelectorAll('button');
  saves.textContent = `Save ${name}`;
  saves.onclick = () => save(toml);
  copies.onclick = () => copy(command, 'Copied.');
  dialog.showModal();
}

const fileName = toml => `${/^name *= *"([\w.-]+)"/m.exec(toml)?.[1] ?? 'fleet'}.toml`;
const save = toml => download(new File([toml], fileName(toml)));
function download(file) {
  const href = URL.createObjectURL(file);
  make('a', { href, download: file.name }).click();
  URL.revokeObjectURL(href);
}
/** Copies a text or a picture. */
async function copy(what, said) {
  try {
    const { clipboard } = navigator;
    await (what instanceof Blob ? clipboard.write([new ClipboardItem({ [what.type]: what })]) : clipboard.writeText(what));
    tell(said);
    setTimeout(() => $('#notice').textContent === said && tell(''), 4000);
  } catch {
    tell('The browser does not allow copying.');
  }
}

/** A message lies over the page, so that nothing moves. */
function tell(text) {
  const notice = $('#notice');
  notice.replaceChildren(...coded(text));
  notice.togglePopover(false); // What is shown last lies over dialogs too.
  notice.togglePopover(Boolean(text));
  if (!player.film && text) $('.sentence').textContent = text;
}

/** Takes back errors in the text, else the last change. */
function undo() {
  const before = errors.length && film ? now : past.pop();
  if (!before) return;
  showErrors([]);
  change('undo', () => before);
}
