// Starts the page, sets up its toolbar, and routes by the URL fragment. This script is loaded last.
'use strict';

function initToolbar() {
  $('#samples').onclick = chooseSample;
  document.body.classList.toggle('site', isSite);
  $('#open-create').onclick = () => $('#create').showModal();
  $('#undo').onclick = undo;
  document.addEventListener('keydown', event => {
    if (event.key !== 'z' || !(event.ctrlKey || event.metaKey) || isStory()) return;
    // Text fields have their own undo.
    if (event.target.closest('[contenteditable], input:not([type=range]), textarea')) return;
    event.preventDefault();
    undo();
  });
  $('#save').onclick = () => saveScenario(current.toml);
  $('#copy').onclick = () => copyToClipboard(current.toml, 'Copied.');
  $('#link').onclick = async () => copyLink(await createLink(player.t));
  $('#share-it').onclick = () => share().catch(error => notify(`Cannot create the image: ${error.message}`));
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
  const setTheme = (colorScheme, isDark) => {
    document.documentElement.style.colorScheme = colorScheme;
    $('#theme').textContent = isDark ? 'Light' : 'Dark';
    $('#theme').onclick = () => setTheme(isDark ? 'light' : 'dark', !isDark);
    player.refreshTheme();
  };
  setTheme('', matchMedia('(prefers-color-scheme: dark)').matches);
}

const FLEET_HANDLERS = { onPolicy: choosePolicy, onServers: chooseServers, onFault: openFault };
const player = new Player($('#animation'), {
  keys: document,
  onFrame: showMoment,
  onCrashNode: crashNode,
});

/** Matches a URL fragment that names a route. A token or an encoded state may precede the route. */
const ROUTE = /^(?:(.*)\.)?(fleet|tour-\d+|sample\.[\w-]+)$/;
/** Shows the route in the URL, or the fleet that the history entry has saved. */
function showRoute() {
  const [name, sample] = location.hash.slice(1).split('.'),
    { t = 0, ...saved } = history.state ?? {};
  history.replaceState({ ...history.state, token }, '');
  const stepIndex = Number(/^tour-(\d+)$/.exec(name)?.[1]) - 1;
  if (tour[stepIndex]) return showStep(stepIndex);
  const toml = samples.find(({ name }) => name === sample)?.toml;
  const state = saved.toml ? saved : { toml, sides: [], test: null };
  if (!state.toml) return showStep(0);
  showView('fleet');
  [undoStack, isUserFleet, followsWorst, player.t] = [
    [],
    Boolean(state.isUserFleet),
    Boolean(state.followsWorst),
    t,
  ];
  $('#list').replaceChildren();
  for (const part of document.querySelectorAll('#controls details'))
    part.open = isUserFleet === (part.id === 'tests');
  player.play(player.allowsMotion);
  // The animation still shows the previous fleet.
  lastChangeKey = null;
  requestChange('open', () => state);
}

async function start() {
  const hash = location.hash.slice(1),
    [, prefix = '', route = ''] = ROUTE.exec(hash) ?? [hash, hash];
  const [secret, packed] = isSite ? ['', prefix] : prefix.split('.'),
    saved = history.state ?? {};
  token = secret || saved.token;
  history.replaceState({ ...saved, token }, '', location.pathname + (route && `#${route}`));
  const choices = await (await callApi('/choices')).json();
  ({ policies, samples, tour } = choices);
  tourScenarios = choices.tour_scenarios;
  initToolbar();
  initSliders();
  initSharing();
  initFaultButtons();
  initEditor();
  initCreateDialog();
  initHealthPathForm();
  $('#tests').ontoggle = () => animation && lastChangeKey && ensureDrill();
  addEventListener('popstate', () => {
    const hash = location.hash.slice(1);
    // The fragment is an encoded state, which is only read at startup.
    if (hash && !ROUTE.test(hash)) return location.reload();
    showRoute();
    // Keyboard navigation and screen readers continue from the title.
    $('#title').focus({ preventScroll: true });
  });
  if (packed) {
    const state = await decodeState(packed).catch(() => {
      throw new Error('This link is incomplete or damaged. Make sure that you copied all of it.');
    });
    const { toml, sides, t, fleet = { toml, edits: [] }, test } = state;
    history.replaceState(
      { token, toml, sides, t, fleet, test: test ? { ...test, isLinked: true } : null },
      '',
    );
  }
  if (!choices.opened || history.state.toml || route) return showRoute();
  openFleet(choices.opened, true);
}
start().catch(error => notify(error.message));
