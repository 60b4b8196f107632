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
    showRun({ text: 'Simulating…' });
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

function showRun({ errors, text = errors[0].text, replications, rows = [] }) {
  $('#compared').hidden = false;
  $('#runs').textContent = replications ? pluralize(replications, 'replication') : '';
  $('#ranking').replaceChildren(...withCodeSpans(text));
  const table = rows.map(({ policy, error_rate, p99 }) => tableRow(policy, error_rate, p99));
  $('#results').replaceChildren(
    ...(rows.length ? [tableRow('Policy', 'Errors', 'p99'), ...table] : []),
  );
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
        (await lines.line()) || '{"errors": [{"text": "the failure tests stopped early"}]}',
      );
      signal.throwIfAborted();
      if (line.errors) throw new Error(line.errors[0].text);
      started.progress = line;
      applyDrillProgress();
    } while (started.progress.status);
  } catch (error) {
    if (signal.aborted) return;
    started.problem = `${capitalize(error.message)}\nFor details, save the scenario and run \`lbsim drill ${fileName(current.toml)}\`.`;
    followsWorst = false;
    showDrill();
  }
  started.abortController.abort();
}

/**
 * Returns the results of a failure test together with the conclusions of the drill. Without an ID,
 * returns the worst test.
 */
function findTest(id) {
  const { tests = [], recommendation, begin_s } = drill.progress ?? {};
  const test = tests.find(candidate => !id || candidate.id === id);
  return test && { ...test, recommendation, begin_s };
}

/**
 * Shows a new progress line. It may switch to a worse failure test, or add the recommended change
 * to the one that is playing.
 */
function applyDrillProgress() {
  const {
      tests: [worst],
      has_problem,
      has_all_tests,
      has_findings,
    } = drill.progress,
    started = drill;
  if (current.test && (has_findings || !current.test.isLinked)) {
    current.test = { ...current.test, ...findTest(current.test.id), isLinked: false };
  }
  showDrill();
  const followed = followsWorst && (has_problem || has_all_tests) && worst.id;
  requestChange('drill', () => {
    if (started !== drill) return;
    if (followsWorst && followed && followed !== current.test?.id)
      return changeForTest(followed, 0, true);
    const { id, side, played, isChanged } = current.test ?? {},
      animations = id && findTest(id)?.animations;
    if (
      has_findings &&
      animations &&
      !isChanged &&
      JSON.stringify(animations[side]) !== played
    )
      return changeForTest(id, side);
  });
}

/**
 * Returns the change that animates a failure test. `side` selects the animation if the recommended
 * change needs a separate one.
 */
function changeForTest(id, side, restarts) {
  const test = findTest(id);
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
const playTest = (id, side = 0) => requestChange('test', () => changeForTest(id, side, true));

/**
 * Plays from one second before `time_s`. With reduced motion, a time of 0 makes the player jump to
 * the most telling moment instead.
 */
function playFrom(time_s) {
  player.t = player.allowsMotion ? Math.max(0, time_s - 1) : 0;
  player.play(player.allowsMotion);
}

function showDrill() {
  const { progress, problem, abortController } = drill,
    isRunning = Boolean(abortController && !problem && (!progress || progress.status));
  const activity = isRunning ? `${progress?.status ?? 'Simulating failure tests'}…` : '';
  showVerdict(
    current.test ??
      (progress?.has_problem || progress?.has_all_tests ? findTest() : undefined),
    activity,
  );
  $('#tests small').textContent = isRunning && !progress?.has_all_tests ? 'simulating…' : '';
  $('#tests').classList.toggle('old', !progress);
  if (progress && progress !== drill.listed) showTestList((drill.listed = progress));
  for (const button of $('#list').querySelectorAll('button'))
    button.ariaPressed = button.value === current.test?.id;
  $('#legend').replaceChildren(...(problem ? [problem] : (progress?.legend ?? [])).flatMap(paragraphs));
  const isSizing = progress?.has_findings && isRunning;
  showFacts($('#capacity dl'), isSizing ? [['Status', activity]] : progress?.capacity);
}

const showFacts = (list, rows = []) => renderIfChanged(list, rows, () => factRows(rows));

/** Lets the user answer the question for the health check path, which restarts the drill. */
function initHealthPathForm() {
  const form = $('#health-path');
  form.onsubmit = event => {
    event.preventDefault();
    const edits = ['path', 'host']
      .map(name => [name, form.elements[name].value.trim()])
      .flatMap(([name, value]) => (value ? setEdit(`drill.health_check_${name}`, JSON.stringify(value)) : []));
    requestChange('health check path', () => ({ edits }));
  };
}

/** Returns the text of a table cell in the color of its result. */
const resultCell = ({ status, label }) =>
  status ? createElement('b', { className: `status ${status}` }, label) : label;

/** Lists all failure tests with their results. A click on a test plays it. */
function showTestList({ tests }) {
  const focused = $('#list :focus')?.value;
  const cell = content => createElement('span', {}, content);
  $('#list').replaceChildren(
    ...tests.map(({ id, description, results }) =>
      createElement(
        'button',
        { value: id, onclick: () => playTest(id) },
        createElement('span', { className: 'name' }, createElement('code', {}, id), ' ', description),
        ...results.flatMap(result => [result.name, resultCell(result)]).map(cell),
      ),
    ),
  );
  [...$('#list').children].find(({ value }) => focused && value === focused)?.focus();
}

/** Shows the results of a failure test and the recommended change above the animation. */
function showVerdict(test = {}, activity) {
  const { id, description, is_worst, results = [], facts = [], animations = [] } = test,
    { recommendation, side, isLinked } = test;
  $('#verdict').hidden = !isUserFleet && !current.test;
  $('#verdict').classList.toggle(
    'old',
    Boolean(drill.abortController && !drill.progress && id && !isLinked),
  );
  $('#test-label').replaceChildren(
    ...withCodeSpans(id ? `${is_worst ? 'Worst failure test' : 'Failure test'} \`${id}\`` : ''),
  );
  setText(
    $('#verdict h2'),
    description || id || (drill.problem ? 'The failure tests could not run' : 'Testing your setup'),
  );
  renderIfChanged($('#error-chart'), results, () => (results.length ? errorChart(results) : []));
  renderIfChanged($('#outcome'), results, () =>
    results.map(result => tableRow(result.name, resultCell(result))),
  );
  showFacts($('#summary'), drill.problem ? [['Error', drill.problem]] : facts);
  showFacts($('#others dl'), recommendation?.others);
  // Only the running drill can ask, because the answer changes its fleet.
  const question = drill.progress?.recommendation?.health_path_question;
  $('#health-path').hidden = !question;
  setText($('#health-path p'), question ?? '');
  const isSearching = !recommendation && !drill.progress?.has_findings;
  $('#searching').textContent = isSearching ? activity : '';
  renderIfChanged($('#recommendation'), [recommendation, isLinked], () =>
    recommendation ? renderRecommendation(recommendation, isLinked) : [],
  );
  $('#share-it').hidden = !current.test;
  Object.assign($('#show-it'), {
    hidden: Boolean(current.test) || !id || followsWorst,
    onclick: () => playTest(id),
  });
  $('#verdict .choice').hidden =
    !current.test || animations.length < 2 || !drill.progress?.has_findings;
  $('#verdict')
    .querySelectorAll('.choice button')
    .forEach((button, index) =>
      Object.assign(button, { ariaPressed: index === side, onclick: () => playTest(id, index) }),
    );
}

/** The upper ends that the axis of the error rate can have. */
const ERROR_AXIS_ENDS = [0.01, 0.02, 0.04, 0.1, 0.2, 0.4, 0.6, 1];

/** Returns a chart of the error rate over time, with one line for each result. */
function errorChart(results) {
  const shape = (name, attributes, ...content) => {
    const created = document.createElementNS('http://www.w3.org/2000/svg', name);
    for (const entry of Object.entries(attributes)) created.setAttribute(...entry);
    created.append(...content);
    return created;
  };
  const all = results.flatMap(({ steps = [] }) => steps),
    end_s = Math.max(1, ...all.map(([time_s]) => time_s)),
    top = ERROR_AXIS_ENDS.find(end => all.every(([, rate]) => rate <= end)) ?? 1;
  const width = 380,
    height = 76,
    y = rate => height * (1 - rate / top);
  const label = (x, y, anchor, text) => shape('text', { x, y, 'text-anchor': anchor }, text);
  const line = ({ steps = [] }, index) =>
    shape('path', {
      class: `line${index}`,
      d: `M0 ${height}${steps.map(([time_s, rate]) => `V${y(rate)}H${(width * time_s) / end_s}`).join('')}`,
    });
  return [
    shape(
      'svg',
      { viewBox: `-38 -8 ${width + 42} ${height + 26}`, role: 'img', 'aria-label': 'Error rate over time' },
      ...[0, top].flatMap(rate => [
        shape('path', { d: `M0 ${y(rate)}H${width}` }),
        label(-6, y(rate) + 4, 'end', `${Math.round(100 * rate)}%`),
      ]),
      label(0, height + 15, 'start', '0 s'),
      label(width / 2, height + 15, 'middle', 'Error rate over time'),
      label(width, height + 15, 'end', `${Math.round(end_s)} s`),
      ...results.map(line),
    ),
  ];
}

/** The character that starts each kind of line in a diff. */
const DIFF_MARKERS = { header: '', removed: '-', added: '+' };

/**
 * Returns the elements of a recommendation: its `patch` of the user's file if there is one, and
 * otherwise its `directives`, followed by its effects.
 */
function renderRecommendation({ findings = [], patch, directives, table = [], facts }, isLinked) {
  const diffLine = ({ kind, text }) =>
    createElement(
      'code',
      { className: kind },
      createElement('i', {}, DIFF_MARKERS[kind]),
      createElement('span', {}, ...unbreakableWords(text)),
    );
  const diff = (lines, label, copied) =>
    createElement(
      'div',
      { className: 'diff' },
      createElement('pre', {}, ...lines.map(diffLine)),
      createElement(
        'button',
        { className: 'plain', onclick: () => copyToClipboard(copied, 'Copied.') },
        label,
      ),
    );
  const step = ({ instruction, lines, is_removal }) => [
    ...paragraphs(instruction),
    diff(
      lines.map(text => ({ kind: is_removal ? 'removed' : 'added', text })),
      'Copy',
      lines.join('\n'),
    ),
  ];
  const edits = patch
    ? [
        diff(patch.lines, 'Copy diff', patch.text),
        ...(patch.legend ? paragraphs(patch.legend) : []),
        ...patch.other_directives.flatMap(step),
      ]
    : directives.flatMap(step);
  // Anyone can craft a link, so its advice must not look like a result of this lbsim.
  const heading = isLinked ? 'Change suggested by this link (not verified)' : 'Recommendation';
  const list = rows => createElement('dl', { className: 'facts' }, ...factRows(rows));
  return [
    createElement('h3', {}, heading),
    list(findings),
    ...edits,
    createElement('table', {}, ...table.map(row => tableRow(...row.map(resultCell)))),
    list(facts),
  ];
}

/**
 * Wraps each word in a span, so that a directive such as `on-error` does not break at its hyphen.
 */
const unbreakableWords = text =>
  text.split(/(\s+)/).map((part, index) => (index % 2 ? part : createElement('span', {}, part)));
