// Shows the results of `lbsim run` and `lbsim drill` for the fleet. Both run in the background, and
// never block the controls.
'use strict';

// ---- lbsim run ----------------------------------------------------------------------------------

let idleTimer, runAbort;
function stopRun() {
  clearTimeout(idleTimer);
  runAbort?.abort();
  $('#compared').hidden = true;
}

/**
 * Simulates all replications after two seconds without a change, as `lbsim run` does. An unmodified
 * failure test is skipped, because the drill has its results.
 */
function scheduleRun() {
  stopRun();
  if (isStory()) return;
  idleTimer = setTimeout(async () => {
    // The pending animation will schedule the run again.
    if (isRequesting) return;
    history.replaceState({ token, ...current, t: player.t, isUserFleet, followsWorst }, '');
    if (followsWorst || (current.test && !current.test.isChanged)) return;
    runAbort = new AbortController();
    showRun({ text: 'Simulating …' });
    try {
      showRun(
        await (
          await callApi('/run', JSON.stringify({ toml: current.toml }), runAbort.signal)
        ).json(),
      );
    } catch (error) {
      if (error.name !== 'AbortError') showRun({ text: error.message });
    }
  }, 2000);
}

/** Patterns and replacements that simplify the terminal's wording for the page. */
const REWORDINGS = [
  [
    /(\w+): /y,
    (all, metric) => (/_p99$/.test(metric) ? 'By the slowest 1 % of the requests: ' : all),
  ],
  [/latency_ms_|_ms(?=_)/g, ''],
  [/replication/g, 'run'],
];

function showRun({ errors, text = errors[0].text, replications, policies = {} }) {
  $('#compared').hidden = false;
  $('#runs').textContent = replications > 1 ? `${replications} runs` : '';
  $('#answer').textContent = REWORDINGS.reduce(
    (reworded, [word, plain]) => reworded.replace(word, plain),
    text,
  );
  const row = (name, ...cells) =>
    createElement(
      'tr',
      {},
      createElement('th', {}, ...withBreakPoints(name)),
      ...cells.map(cell => createElement('td', {}, cell)),
    );
  const cell = (value, factor, digits, unit) =>
    value === null ? '–' : `${(value * factor).toFixed(digits)} ${unit}`;
  const rows = Object.entries(policies).map(
    ([
      policy,
      {
        metrics: { latency_ms_p99: p99, success_rate: rate },
      },
    ]) => row(policy, cell(p99.mean, 1, 1, 'ms'), cell(rate.mean, 100, 2, '%')),
  );
  $('#results').replaceChildren(...(rows.length ? [row('', 'p99', 'answered'), ...rows] : []));
}

// ---- lbsim drill --------------------------------------------------------------------------------

/**
 * `isUserFleet`: the user described or imported this fleet. `followsWorst`: the page keeps
 * switching to the worst failure test so far. That ends at the user's first change.
 */
let isUserFleet = false,
  followsWorst = false;
/**
 * The latest drill: its `fleet` as JSON, its latest `progress` line or its `problem`, and its
 * `abortController`.
 */
let drill = {};

function stopDrill() {
  drill.abortController?.abort();
  drill = {};
}

/** Starts a drill if the page needs one and the fleet has changed since the last one. */
async function ensureDrill(wait_ms = 0) {
  const fleet = JSON.stringify(current.fleet);
  if (fleet === drill.fleet) return;
  stopDrill();
  if (isStory() || (!$('#tests').open && !isUserFleet && (!current.test || current.test.isLinked)))
    return;
  const started = (drill = { fleet, abortController: new AbortController() }),
    { signal } = started.abortController;
  showDrill();
  try {
    if (wait_ms) await new Promise(resolve => setTimeout(resolve, wait_ms));
    signal.throwIfAborted();
    const lines = new StreamReader((await callApi('/drill', fleet, signal)).body);
    do {
      const line = JSON.parse(
        (await lines.line()) || '{"errors": [{"text": "the search has ended early"}]}',
      );
      signal.throwIfAborted();
      if (line.errors) throw new Error(line.errors[0].text);
      started.progress = line;
      applyDrillProgress();
    } while (started.progress.status);
  } catch (error) {
    if (signal.aborted) return;
    started.problem = `${capitalize(error.message)}. Save the fleet, and run \`lbsim drill ${fileName(current.toml)}\`.`;
    followsWorst = false;
    showDrill();
  }
  started.abortController.abort();
}

/**
 * Returns the result of a failure test together with the recommendation. Without a name, returns
 * the worst test.
 */
function findTest(name) {
  const { tests = [], steps, careful, reload, begin_s } = drill.progress ?? {};
  const { results, ...test } = tests.find(candidate => !name || candidate.name === name) ?? {};
  return results && { ...test, steps, careful, reload, begin_s };
}

/**
 * Shows a new progress line. It may switch to a worse failure test, or add the recommended change
 * to the one that is playing.
 */
function applyDrillProgress() {
  const {
      tests: [worst],
      has_failing_test,
      has_all_tests,
      has_searched_for_change,
    } = drill.progress,
    started = drill;
  if (current.test && (has_searched_for_change || !current.test.isLinked)) {
    current.test = { ...current.test, ...findTest(current.test.name), isLinked: false };
  }
  showDrill();
  const followed = followsWorst && (has_failing_test || has_all_tests) && worst.name;
  requestChange('drill', () => {
    if (started !== drill) return;
    if (followsWorst && followed && followed !== current.test?.name)
      return changeForTest(followed, 0, true);
    const { name, side, played, isChanged } = current.test ?? {},
      animations = name && findTest(name)?.animations;
    if (
      has_searched_for_change &&
      animations &&
      !isChanged &&
      JSON.stringify(animations[side]) !== played
    )
      return changeForTest(name, side);
  });
}

/**
 * Returns the change that animates a failure test. `side` selects the animation if the recommended
 * change needs a separate one.
 */
function changeForTest(name, side, restarts) {
  const test = findTest(name);
  if (!test) return;
  const variant = test.animations[side] ?? test.animations[(side = 0)],
    { toml, edits } = current.fleet;
  if (restarts) playFrom(test.begin_s);
  return {
    toml,
    sides: variant.sides,
    edits: [...edits, ...variant.edits],
    fleet: current.fleet,
    test: { ...test, side, played: JSON.stringify(variant) },
  };
}
const playTest = (name, side = 0) => requestChange('test', () => changeForTest(name, side, true));

/**
 * Plays from one second before `time_s`. With reduced motion, a time of 0 makes the player jump to
 * the most telling moment instead.
 */
function playFrom(time_s) {
  player.t = player.allowsMotion ? Math.max(0, time_s - 1) : 0;
  player.play(player.allowsMotion);
}

/** Groups thousands with commas, as the player does, and keeps each unit with its number. */
const typeset = text =>
  text.replace(/(?<=\d)(?<!p99) (?=\d{3}\b)/g, ',').replace(/(?<=\d) (?=%|m?s\b)/g, '\u00a0');

function showDrill() {
  const { progress, problem, abortController } = drill,
    isRunning = Boolean(abortController && !problem && (!progress || progress.status));
  const activity = isRunning ? `${progress?.status ?? 'Trying accidents'} …` : '';
  showVerdict(
    current.test ??
      (progress?.has_failing_test || progress?.has_all_tests ? findTest() : undefined),
    activity,
  );
  $('#tests small').textContent = isRunning && !progress?.has_all_tests ? 'simulating …' : '';
  $('#tests').classList.toggle('old', !progress);
  if (progress && progress !== drill.listed) showTestList((drill.listed = progress));
  for (const button of $('#list').querySelectorAll('button'))
    button.ariaPressed = button.value === current.test?.name;
  const legend = progress
    ? `Requests that fail, or else the p99. ✗ breaks the objective, ~ for a while: ${progress.slo}. What all servers answer with errors does not count.`
    : '';
  $('#tests p').replaceChildren(...withCodeSpans(problem ?? legend));
  const capacity =
    progress?.has_searched_for_change && isRunning ? [activity] : (progress?.capacity ?? []);
  $('#headroom').replaceChildren(...capacity.map(text => createElement('p', {}, typeset(text))));
}

const STATUS_LABELS = {
  Met: 'all is well',
  TransientViolation: 'breaks the objective for a while',
  Violated: 'breaks the objective',
};

function showTestList({ tests }) {
  const focused = $('#list :focus')?.value;
  const cell = ({ status, symbol, has_errors, error_rate, p99 }) =>
    createElement(
      'span',
      {
        className: status === 'Violated' ? 'breaks' : '',
        title: `${capitalize(STATUS_LABELS[status])}: ${error_rate} of the requests fail, p99 ${p99}`,
      },
      createElement('i', {}, symbol),
      has_errors ? error_rate : p99,
    );
  const headers = ['', 'today', 'changed'].slice(0, tests[0].results.length + 1);
  $('#list').replaceChildren(
    createElement('div', {}, ...headers.map(header => createElement('span', {}, header))),
    ...tests.map(({ name, results }) =>
      createElement(
        'button',
        { value: name, onclick: () => playTest(name) },
        createElement('span', {}, name),
        ...results.map(cell),
      ),
    ),
  );
  [...$('#list').children].find(({ value }) => focused && value === focused)?.focus();
}

/** Shows the impact of a failure test and the recommended change above the animation. */
function showVerdict(
  { name, title, outcome, steps = [], reload, animations = [], side, isLinked } = {},
  activity,
) {
  $('#verdict').hidden = !isUserFleet && !current.test;
  $('#verdict').classList.toggle(
    'old',
    Boolean(drill.abortController && !drill.progress && name && !isLinked),
  );
  const [headline, ...impact] = typeset(
    title ?? (drill.problem ? 'No accidents were tried.' : 'What breaks your fleet?'),
  ).split(/(?<=\.) /);
  [headline, impact.join(' ')].forEach((text, index) =>
    setText($('#verdict h2').children[index], text),
  );
  $('#outcome').replaceChildren(...withCodeSpans(drill.problem ?? typeset(outcome ?? '')));
  const isSearching =
    Boolean(activity) && !steps.length && !drill.progress?.has_searched_for_change;
  $('#searching').textContent = isSearching ? activity : '';
  // Rebuilding unchanged steps would clear the user's text selection.
  if ($('#steps-to-do').shown !== ($('#steps-to-do').shown = JSON.stringify(steps))) {
    $('#steps-to-do').replaceChildren(
      ...steps.flatMap(({ what, lines }) => [
        createElement('p', {}, ...withCodeSpans(what)),
        createElement(
          'div',
          {},
          createElement('pre', {}, createElement('code', {}, ...unbreakableWords(dedent(lines)))),
          createElement(
            'button',
            { className: 'plain', onclick: () => copyToClipboard(lines.join('\n'), 'Copied.') },
            'Copy',
          ),
        ),
      ]),
    );
  }
  $('#reload').replaceChildren(
    ...withCodeSpans(
      (isLinked && steps.length ? 'This advice came with the link. ' : '') + (reload ?? ''),
    ),
  );
  $('#share-it').hidden = !current.test;
  Object.assign($('#show-it'), {
    hidden: Boolean(current.test) || !name || followsWorst,
    onclick: () => playTest(name),
  });
  $('#verdict .choice').hidden =
    !current.test || animations.length < 2 || !drill.progress?.has_searched_for_change;
  $('#verdict')
    .querySelectorAll('.choice button')
    .forEach((button, index) =>
      Object.assign(button, { ariaPressed: index === side, onclick: () => playTest(name, index) }),
    );
}

function dedent(lines) {
  const indent = Math.min(...lines.map(line => line.search(/\S|$/)));
  return lines.map(line => line.slice(indent)).join('\n');
}
/**
 * Wraps each word in a span, so that a directive such as `on-error` does not break at its hyphen.
 */
const unbreakableWords = text =>
  text.split(/(\s+)/).map((part, index) => (index % 2 ? part : createElement('span', {}, part)));
