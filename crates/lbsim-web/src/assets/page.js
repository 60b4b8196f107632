// Starts the page, sets up its toolbar, and routes by the URL fragment. This script is loaded last.
'use strict';

/** Copies a link to the scenario at the current time of the animation. */
async function copyLink() {
  const state = await encodeState({ toml: editorText(), sides: current.sides, t: player.t });
  copyToClipboard(
    `${location.href.split('#')[0]}#${isSite ? '' : `${token}.`}${state}`,
    isSite
      ? 'Link copied. The scenario is stored in the link itself, not on a server.'
      : 'Link copied. It works on this machine until `lbsim ui` stops.',
  );
}

function initToolbar() {
  document.body.classList.toggle('site', isSite);

  $('#undo').onclick = undo;
  $('#redo').onclick = redo;
  document.addEventListener('keydown', event => {
    if (!(event.ctrlKey || event.metaKey) || event.key.toLowerCase() !== 'z' || isStory()) return;
    // Text fields have their own undo.
    if (event.target.closest('input:not([type=range]), textarea')) return;
    event.preventDefault();
    if (event.shiftKey) redo();
    else undo();
  });

  $('#save').onclick = () => saveScenario(editorText());
  $('#copy').onclick = () => copyToClipboard(editorText(), 'Copied.');
  $('#link').onclick = copyLink;
  $('#notice').onclick = () => notify('');

  for (const button of document.querySelectorAll('.more')) {
    button.onclick = () => {
      const isOpen = button.parentElement.classList.toggle('all');
      button.textContent = isOpen ? 'Less' : 'More';
      button.setAttribute('aria-expanded', isOpen);
    };
  }
  for (const button of document.querySelectorAll('dialog .close'))
    button.onclick = () => button.closest('dialog').close();

  setTheme('', matchMedia('(prefers-color-scheme: dark)').matches);
}

/** Applies a CSS color scheme, which is empty for that of the system, and offers the opposite. */
function setTheme(colorScheme, isDark) {
  document.documentElement.style.colorScheme = colorScheme;
  $('#theme').textContent = isDark ? 'Light' : 'Dark';
  $('#theme').onclick = () => setTheme(isDark ? 'light' : 'dark', !isDark);
  player.refreshTheme();
}

const FLEET_HANDLERS = { onPolicy: choosePolicy, onServers: chooseServers, onFault: openFault };
const player = new Player($('#animation'), {
  keys: document,
  onFrame: showMoment,
  onCrashNode: crashNode,
});

/** Matches a URL fragment that names a route. A token or an encoded state may precede the route. */
const ROUTE = /^(?:(.*)\.)?(fleet|tour-\d+|example\.[\w-]+)$/;
/** Shows the route in the URL, or the fleet that the history entry has saved. */
function showRoute() {
  const [name, exampleName] = location.hash.slice(1).split('.');
  history.replaceState({ ...history.state, token }, '');
  const stepIndex = Number(/^tour-(\d+)$/.exec(name)?.[1]) - 1;
  if (tour[stepIndex]) return showStep(stepIndex);

  const example = examples.find(({ name }) => name === exampleName);
  const { toml = example?.toml, sides = [], t = 0 } = recallFleet();
  if (toml === undefined) return showStep(0);
  showView('fleet');
  player.play(player.allowsMotion);
  player.t = t;
  openScenario(toml, sides);
}

/**
 * Shows a fleet with all controls. `file` is the name of the file that the user has opened. With the
 * `id` of an earlier entry, the fleet has the text that the user has left there.
 */
function openFleet({ toml, sides = [], file, id }) {
  const state = { token, toml, sides, file, id };
  if (file) history.replaceState(state, '');
  else history.pushState(state, '', '#fleet');
  showRoute();
}

async function start() {
  const hash = location.hash.slice(1);
  const [, prefix = '', route = ''] = ROUTE.exec(hash) ?? [hash, hash];
  const [secret, packed] = isSite ? ['', prefix] : prefix.split('.');
  const saved = history.state ?? {};
  token = secret || saved.token;
  history.replaceState({ ...saved, token }, '', location.pathname + (route && `#${route}`));

  initToolbar();
  initSliders();
  initSharing();
  initFaultButtons();
  initEditor();

  if (packed) {
    const { toml, sides, t } = await decodeState(packed).catch(() => {
      throw new Error('This link is incomplete or damaged. Make sure that you copied all of it.');
    });
    history.replaceState({ token, toml, sides, t }, '');
  }

  const choices = await (await callApi('/choices')).json();
  ({ policies, examples, tour } = choices);
  tourScenarios = choices.tour_scenarios;
  $('#guide article').innerHTML = choices.guide;
  $('#examples').onclick = chooseExample;
  addEventListener('popstate', followHistory);

  if (!choices.opened || recallFleet().toml !== undefined || route) return showRoute();
  const { toml, name } = choices.opened;
  // `-` is standard input.
  openFleet({ toml, file: name === '-' ? 'fleet.toml' : name });
}

/** Shows why the page cannot start. The user can still get the text of a link or of an earlier visit. */
function showStartFailure(error) {
  const { toml, sides = [] } = recallFleet();
  if (toml !== undefined) {
    showView('fleet');
    replaceText({ toml: null, sides }, toml);
    showOnlyText();
  }
  notify(describeFailure(error));

  // A restarted `lbsim ui` prints an address with a new token. The text moves to that entry.
  const { file } = history.state ?? {};
  addEventListener('popstate', () => {
    if (toml !== undefined && !history.state && !location.hash.includes('.'))
      history.replaceState({ toml: editorText(), sides, file }, '');
    location.reload();
  });
}

/** Shows the view of the current history entry. */
function followHistory() {
  const hash = location.hash.slice(1);
  // The fragment is an encoded state, which is only read at startup.
  if (hash && !ROUTE.test(hash)) return location.reload();

  showRoute();
  // Keyboard navigation and screen readers continue from the title.
  $('#title').focus({ preventScroll: true });
}
start().catch(showStartFailure);
