// The page as a whole: its bar, and what its address names.
'use strict';

function makeBar() {
  $('#samples').onclick = chooseSample;
  document.body.classList.toggle('site', isSite);
  $('#open-own').onclick = () => $('#own').showModal();
  $('#undo').onclick = undo;
  document.addEventListener('keydown', event => {
    if (event.key !== 'z' || !(event.ctrlKey || event.metaKey) || isStory()) return;
    if (event.target.closest('[contenteditable], input:not([type=range]), textarea')) return; // They have their own.
    event.preventDefault();
    undo();
  });
  $('#save').onclick = () => save(now.toml);
  $('#copy').onclick = () => copy(now.toml, 'Copied.');
  $('#link').onclick = async () => copyLink(await link(player.t));
  $('#share-it').onclick = () => share().catch(error => tell(`No picture: ${error.message}`));
  $('#notice').onclick = () => tell('');
  for (const button of document.querySelectorAll('.more')) {
    button.onclick = () => {
      const isOpen = button.parentElement.classList.toggle('all');
      button.textContent = isOpen ? 'Less' : 'More';
      button.setAttribute('aria-expanded', isOpen);
    };
  }
  for (const button of document.querySelectorAll('dialog .close')) button.onclick = () => button.closest('dialog').close();
  const theme = (name, isDark) => {
    document.documentElement.style.colorScheme = name;
    $('#theme').textContent = isDark ? 'Light' : 'Dark';
    player.paint();
  };
  $('#theme').onclick = ({ target }) => theme(target.textContent.toLowerCase(), target.textContent === 'Dark');
  theme('', matchMedia('(prefers-color-scheme: dark)').matches);
}

const FLEET = { onPolicy: choosePolicy, onServers: chooseServers, onFault: openFault };
const player = new Player($('#film'), { keys: document, onFrame: showMoment });

/** Places have names in addresses, also behind a token. */
const PLACE = /^(?:(.*)\.)?(start|fleet|tour-\d+|sample\.[\w-]+)$/;
/** Shows what the address names, or the fleet that was here before. */
function arrive() {
  const [name, sample] = location.hash.slice(1).split('.'), { t = 0, ...kept } = history.state ?? {};
  history.replaceState({ ...history.state, token }, '');
  const number = Number(/^tour-(\d+)$/.exec(name)?.[1]) - 1;
  if (tour[number]) return showStep(number);
  const toml = samples.find(({ name }) => name === sample)?.toml;
  const state = kept.toml ? kept : { toml, sides: [], accident: null };
  if (!state.toml) return showStart();
  show('fleet');
  [past, isOwn, follows, player.t] = [[], Boolean(state.isOwn), Boolean(state.follows), t];
  $('#list').replaceChildren();
  for (const part of document.querySelectorAll('#controls details')) part.open = isOwn === (part.id === 'accidents');
  player.play(player.moves);
  last = null; // The film is still that of another fleet.
  change('open', () => state);
}

async function start() {
  const hash = location.hash.slice(1), [, before = '', place = ''] = PLACE.exec(hash) ?? [hash, hash];
  const [secret, packed] = isSite ? ['', before] : before.split('.'), kept = history.state ?? {};
  token = secret || kept.token;
  history.replaceState({ ...kept, token }, '', location.pathname + (place && `#${place}`));
  const choices = await (await ask('/choices')).json();
  ({ policies, samples, tour, start: opening } = choices);
  makeBar();
  makeSliders();
  makeFaults();
  makeEditor();
  makeOwn(choices.questions);
  $('#accidents').ontoggle = () => film && last && keepDrilling();
  addEventListener('popstate', () => {
    const hash = location.hash.slice(1);
    if (hash && !PLACE.test(hash)) return location.reload(); // A link to a fleet.
    arrive();
    $('#title').focus({ preventScroll: true }); // What a keyboard reaches next, and what is read aloud.
  });
  if (packed) {
    const state = await unpack(packed).catch(() => { throw new Error('This link is damaged: copy all of it.'); });
    const { toml, sides, t, fleet = { toml, edits: [] }, accident } = state;
    history.replaceState({ token, toml, sides, t, fleet, accident: accident ? { ...accident, isLinked: true } : null }, '');
  }
  if (!choices.own || history.state.toml || place) return arrive();
  openFleet(choices.own, true);
}
start().catch(error => tell(error.message));
