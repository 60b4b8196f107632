// What `lbsim run` and `lbsim drill` say of the fleet. Both work beside what the user does, and never hold it up.
'use strict';

// ---- lbsim run --------------------------------------------------------------------------------------------------

let idle, run;
function stopRun() {
  clearTimeout(idle);
  run?.abort();
  $('#compared').hidden = true;
}

/** After two seconds without a change: all replications, as `lbsim run` sums them up. Of an accident the drill has said it. */
function waitForRun() {
  stopRun();
  if (isStory()) return;
  idle = setTimeout(async () => {
    if (isAsking) return; // The next film waits too.
    history.replaceState({ token, ...now, t: player.t, isOwn, follows }, '');
    if (follows || now.accident && !now.accident.isChanged) return;
    run = new AbortController();
    showRun({ text: 'Simulating …' });
    try {
      showRun(await (await ask('/run', JSON.stringify({ toml: now.toml }), run.signal)).json());
    } catch (error) {
      if (error.name !== 'AbortError') showRun({ text: error.message });
    }
  }, 2000);
}

/** What people say for words of the terminal. */
const PLAIN = [[/(\w+): /y, (all, metric) => /_p99$/.test(metric) ? 'By the slowest 1 % of the requests: ' : all],
  [/latency_ms_|_ms(?=_)/g, ''], [/replication/g, 'run']];

function showRun({ errors, text = errors[0].text, replications, policies = {} }) {
  $('#compared').hidden = false;
  $('#runs').textContent = replications > 1 ? `${replications} runs` : '';
  $('#answer').textContent = PLAIN.reduce((said, [word, plain]) => said.replace(word, plain), text);
  const row = (name, ...cells) =>
    make('tr', {}, make('th', {}, ...breakable(name)), ...cells.map(cell => make('td', {}, cell)));
  const cell = (value, factor, digits, unit) => value === null ? '–' : `${(value * factor).toFixed(digits)} ${unit}`;
  const rows = Object.entries(policies).map(([policy, { metrics: { latency_ms_p99: p99, success_rate: rate } }]) =>
    row(policy, cell(p99.mean, 1, 1, 'ms'), cell(rate.mean, 100, 2, '%')));
  $('#results').replaceChildren(...rows.length ? [row('', 'p99', 'answered'), ...rows] : []);
}

// ---- lbsim drill ------------------------------------------------------------------------------------------------

/** The fleet is the user's. Until the user does anything, the page `follows` the worst accident that is known. */
let isOwn = false, follows = false;
/** Of which `fleet` it is, as text; what is `known` so far, or the `problem`; what `stops` it. */
let drill = {};

function stopDrill() {
  drill.stops?.abort();
  drill = {};
}

/** Begins a drill if one is wanted, and the last one was of another fleet. */
async function keepDrilling(wait_ms = 0) {
  const fleet = JSON.stringify(now.fleet);
  if (fleet === drill.fleet) return;
  stopDrill();
  if (isStory() || !$('#accidents').open && !isOwn && (!now.accident || now.accident.isLinked)) return;
  const own = drill = { fleet, stops: new AbortController() }, { signal } = own.stops;
  showDrill();
  try {
    if (wait_ms) await new Promise(resolve => setTimeout(resolve, wait_ms));
    signal.throwIfAborted();
    const lines = new Reader((await ask('/drill', fleet, signal)).body);
    do {
      const line = JSON.parse(await lines.line() || '{"errors": [{"text": "the search has ended early"}]}');
      signal.throwIfAborted();
      if (line.errors) throw new Error(line.errors[0].text);
      own.known = line;
      learn();
    } while (own.known.next);
  } catch (error) {
    if (signal.aborted) return;
    own.problem = `${capital(error.message)}. Save the fleet, and run \`lbsim drill ${fileName(now.toml)}\`.`;
    follows = false;
    showDrill();
  }
  own.stops.abort();
}

/** What the drill says of an accident, by default of the worst one. */
function said(name) {
  const { accidents = [], steps, careful, reload, begin_s } = drill.known ?? {};
  const { figures, ...accident } = accidents.find(each => !name || each.name === name) ?? {};
  return figures && { ...accident, steps, careful, reload, begin_s };
}

/** Shows what has become known: a worse accident, or the line beside the one that plays. */
function learn() {
  const { accidents: [worst], hurts, has_all, has_advice } = drill.known, own = drill;
  if (now.accident && (has_advice || !now.accident.isLinked)) {
    now.accident = { ...now.accident, ...said(now.accident.name), isLinked: false };
  }
  showDrill();
  const followed = follows && (hurts || has_all) && worst.name;
  change('drill', () => {
    if (own !== drill) return;
    if (follows && followed && followed !== now.accident?.name) return filmOf(followed, 0, true);
    const { name, side, played, isChanged } = now.accident ?? {}, films = name && said(name)?.films;
    if (has_advice && films && !isChanged && JSON.stringify(films[side]) !== played) return filmOf(name, side);
  });
}

/** What is new in the film of an accident. `side` is its number, where the line has a film of its own. */
function filmOf(name, side, begins) {
  const accident = said(name);
  if (!accident) return;
  const own = accident.films[side] ?? accident.films[side = 0], { toml, edits } = now.fleet;
  if (begins) playFrom(accident.begin_s);
  return {
    toml, sides: own.sides, edits: [...edits, ...own.edits], fleet: now.fleet,
    accident: { ...accident, side, played: JSON.stringify(own) },
  };
}
const play = (name, side = 0) => change('accident', () => filmOf(name, side, true));

/** Plays from a second before a moment. Who wants no motion sees the moment that says most. */
function playFrom(time_s) {
  player.t = player.moves ? Math.max(0, time_s - 1) : 0;
  player.play(player.moves);
}

/** Numbers as the film writes them, and no line ends before a unit. */
const typeset = text => text.replace(/(?<=\d)(?<!p99) (?=\d{3}\b)/g, ',').replace(/(?<=\d) (?=%|m?s\b)/g, '\u00a0');

function showDrill() {
  const { known, problem, stops } = drill, waits = Boolean(stops && !problem && (!known || known.next));
  const next = waits ? `${known?.next ?? 'Trying accidents'} …` : '';
  showVerdict(now.accident ?? (known?.hurts || known?.has_all ? said() : undefined), next);
  $('#accidents small').textContent = waits && !known?.has_all ? 'simulating …' : '';
  $('#accidents').classList.toggle('old', !known);
  if (known && known !== drill.listed) showList(drill.listed = known);
  for (const button of $('#list').querySelectorAll('button')) button.ariaPressed = button.value === now.accident?.name;
  const legend = known ? `Requests that fail, or else the p99. ✗ breaks the objective, ~ for a while: ${known.objective}. What all servers answer with errors does not count.` : '';
  $('#accidents p').replaceChildren(...coded(problem ?? legend));
  const reserve = known?.has_advice && waits ? [next] : known?.reserve ?? [];
  $('#reserve').replaceChildren(...reserve.map(text => make('p', {}, typeset(text))));
}

const MARKS = { '✓': 'all is well', '~': 'breaks the objective for a while', '✗': 'breaks the objective' };

function showList({ accidents }) {
  const focused = $('#list :focus')?.value;
  const cell = ({ mark, failed, p99 }) => make('span', {
    className: mark === '✗' ? 'breaks' : '', title: `${capital(MARKS[mark])}: ${failed} of the requests fail, p99 ${p99}`,
  }, make('i', {}, mark), failed === '0 %' ? p99 : failed);
  const heads = ['', 'today', 'changed'].slice(0, accidents[0].figures.length + 1);
  $('#list').replaceChildren(
    make('div', {}, ...heads.map(head => make('span', {}, head))),
    ...accidents.map(({ name, figures }) =>
      make('button', { value: name, onclick: () => play(name) }, make('span', {}, name), ...figures.map(cell))),
  );
  [...$('#list').children].find(({ value }) => focused && value === focused)?.focus();
}

/** Above the film: what an accident does, and the line to take home. */
function showVerdict({ name, title, outcome, steps = [], reload, films = [], side, isLinked } = {}, next) {
  $('#verdict').hidden = !isOwn && !now.accident;
  $('#verdict').classList.toggle('old', Boolean(drill.stops && !drill.known && name && !isLinked));
  const [what, ...felt] = typeset(title ?? (drill.problem ? 'No accidents were tried.' : 'What breaks your fleet?')).split(/(?<=\.) /);
  [what, felt.join(' ')].forEach((text, index) => put($('#verdict h2').children[index], text));
  $('#outcome').replaceChildren(...coded(drill.problem ?? typeset(outcome ?? '')));
  const isSearching = Boolean(next) && !steps.length && !drill.known?.has_advice;
  $('#searching').textContent = isSearching ? next : '';
  // What somebody has selected stays.
  if ($('#steps-to-do').shown !== ($('#steps-to-do').shown = JSON.stringify(steps))) {
    $('#steps-to-do').replaceChildren(...steps.flatMap(({ what, lines }) => [
      make('p', {}, ...coded(what)),
      make('div', {}, make('pre', {}, make('code', {}, ...words(unindented(lines)))),
        make('button', { className: 'plain', onclick: () => copy(lines.join('\n'), 'Copied.') }, 'Copy')),
    ]));
  }
  $('#reload').replaceChildren(...coded((isLinked && steps.length ? 'This advice came with the link. ' : '') + (reload ?? '')));
  $('#share-it').hidden = !now.accident;
  Object.assign($('#show-it'), { hidden: Boolean(now.accident) || !name || follows, onclick: () => play(name) });
  $('#verdict .choice').hidden = !now.accident || films.length < 2 || !drill.known?.has_advice;
  $('#verdict').querySelectorAll('.choice button').forEach((button, index) =>
    Object.assign(button, { ariaPressed: index === side, onclick: () => play(name, index) }));
}

function unindented(lines) {
  const indent = Math.min(...lines.map(line => line.search(/\S|$/)));
  return lines.map(line => line.slice(indent)).join('\n');
}
/** No line ends at the hyphen of `on-error`. */
const words = text => text.split(/(\s+)/).map((part, index) => index % 2 ? part : make('span', {}, part));
