// The guided tour, and the description of a scenario. A step of the tour is a scenario with one
// setting to change.
'use strict';

let tour = [];
let tourScenarios;
const isStory = () => document.body.dataset.view === 'story';

/** Returns the first paragraph of the comment at the top of a scenario file. */
const leadingComment = toml => /^(?:#.*\S.*\n)*/.exec(toml)[0].replace(/^# ?/gm, '');

/** Shows the scenario's name and description. */
function showAbout() {
  const name = animation?.name ?? '';
  document.title = name ? `lbsim: ${name}` : 'lbsim';
  $('#about h3').textContent = name;
  $('#about p').replaceChildren(...withCodeSpans(leadingComment(current.toml ?? '')));

  const { file } = history.state ?? {};
  const onDisk = file ? `To load changes of \`${file}\` on disk, restart \`lbsim ui\`.` : '';
  $('#files').replaceChildren(...withCodeSpans(`${describeFiles()} ${onDisk}`.trim()));
}

/**
 * Switches the view. `story` shows the animation with a text, and `fleet` shows it with all
 * controls.
 */
function showView(view) {
  document.body.dataset.view = view;
  const isFleet = view === 'fleet';
  Object.assign(
    player.options,
    isFleet ? FLEET_HANDLERS : { onPolicy: null, onServers: null, onFault: null },
    { onNode: () => checkFaultButtons(), loops: !isFleet },
  );
  Object.assign(player, { selection: [0, -1], selectedNode: null, crashRefusal: null });
  player.setSpeed(1);
  if (!isFleet) stopRun();
  notify('');
}

/** Shows a step of the tour, counted from 0. */
function showStep(stepIndex) {
  const step = tour[stepIndex];
  const toml =
    tourScenarios[step.scenario] ?? examples.find(({ name }) => name === step.scenario).toml;
  const reveal = showStory({ ...step, toml });

  const isLast = stepIndex + 1 === tour.length;
  if (isLast) {
    const link = createElement(
      'a',
      { href: 'docs/guides/your-system.html' },
      'Model your own system',
    );
    // Only the website has the documentation.
    link.onclick = event => {
      if (isSite) return;
      event.preventDefault();
      $('#guide').showModal();
    };
    $('#story-text').append(createElement('p', {}, 'The documentation continues with ', link, '.'));
  }

  $('#steps').replaceChildren(
    ...tour.map(({ title }, index) =>
      createElement('a', {
        href: `#tour-${index + 1}`,
        textContent: index + 1,
        title,
        ariaLabel: `Step ${index + 1}: ${title}`,
        ariaCurrent: index === stepIndex ? 'step' : null,
      }),
    ),
  );

  const next = isLast
    ? createElement('button', { className: 'main', onclick: chooseExample }, 'Open an example')
    : createElement('a', { className: 'main', href: `#tour-${stepIndex + 2}` }, 'Next step');
  // The new entry replaces any that Back has left, so it takes over the edits of the same scenario.
  const openStepFleet = () =>
    openFleet({ toml: editorText(), sides: current.sides, id: `lbsim-${JSON.stringify(current)}` });
  // A reader who only presses Next must not skip the point of the step.
  const revealButton = createElement(
    'button',
    { className: 'main', id: 'reveal', onclick: reveal },
    `Next: ${step.next}`,
  );
  $('#next').replaceChildren(
    ...(step.next ? [revealButton] : []),
    next,
    createElement('button', { className: 'plain', onclick: openStepFleet }, 'Edit this scenario'),
  );
}

/** The metrics that a step can list for its choices. */
const STEP_METRICS = {
  p99: {
    title: 'p99, whole run',
    // The reader compares the cells, so all of them have the same unit.
    format: ({ latency_ms_p99 }) => `${formatCount(latency_ms_p99.mean)} ms`,
  },
  errors: {
    title: 'Failed requests',
    format: ({ arrived, ok }) => formatCount(arrived.mean - ok.mean),
  },
};

/** Lists a metric for each side and choice. `tried` has the results of the choices that were played. */
function showTried({ compare, sides, choices }, tried) {
  const metric = STEP_METRICS[compare];
  $('#tried').hidden = !metric;
  if (!metric) return;
  const cells = side =>
    choices.map(choice =>
      tried.has(choice) ? metric.format(tried.get(choice)[side].metrics) : '?',
    );
  $('#tried').replaceChildren(
    tableRow(metric.title, ...choices.map(({ name }) => name)),
    ...sides.map((name, side) => {
      const row = tableRow(name, ...cells(side));
      row.style.color = `var(--${POLICY_HUES.get(name)}-text)`;
      return row;
    }),
  );
}

/** Shows the conclusion of a step, or hides it if `conclusion` is empty. */
function showConclusion(conclusion) {
  $('#learned').replaceChildren(...(conclusion && withCodeSpans(conclusion)));
  if (conclusion) $('#next').scrollIntoView({ block: 'nearest' });
  const reveal = $('#reveal');
  if (!reveal) return;
  const [hasFocus, next] = [reveal.matches(':focus'), reveal.nextSibling];
  reveal.remove();
  // The browser would center the button, and so scroll the names of the sides out of view.
  if (hasFocus) next.focus({ preventScroll: true });
}

/** Where the controls of a step cover the lower part of the screen, moves the sides above them. */
function scrollToSides() {
  if (getComputedStyle($('#outro')).position === 'sticky') $('#animation').scrollIntoView();
}

/** The step that is shown. */
let story;

/** Shows a step. Returns a function that reveals the point of the step. */
function showStory(step) {
  story = step;
  const { toml, sides, choices = [] } = step;
  const first = choices.find(({ name }) => name === step.first) ?? choices[0];
  const tried = new Map();
  let played;
  const conclude = () => showConclusion(played?.conclusion ?? step.conclusion ?? '');

  showView('story');
  Object.assign(player, { selectedNode: step.node ?? null, queueScale: 0 });
  player.setSpeed(step.speed ?? 1);
  if (!choices.length) player.options.onNode = conclude;
  showStoryText(step);

  const play = choice => {
    played = choice;
    if ($('#learned').textContent) conclude();
    [...$('#try .choice').children].forEach((button, index) => {
      button.ariaPressed = choices[index] === choice;
    });
    player.t = 0;
    player.play(player.allowsMotion);

    const shown = choice?.sides ?? sides;
    const edits = listStoryEdits(shown, choice?.set ?? {});
    const onResults = ({ results }) => {
      if (story !== step) return;
      tried.set(choice, results);
      showTried(step, tried);
      if (choice !== first) conclude();
    };
    openScenario(toml, shown, { edits, onResults });
  };

  const choose = choice => {
    play(choice);
    scrollToSides();
  };
  $('#try .choice').replaceChildren(
    ...choices.map(choice =>
      createElement('button', { onclick: () => choose(choice) }, choice.name),
    ),
  );

  showTried(step, tried);
  showConclusion('');
  play(first);
  scrollTo(0, 0);

  return () => {
    const revealing = choices.find(({ name }) => name === step.reveal);
    if (revealing) play(revealing);
    else if (choices.length) conclude();
    else player.selectNode(0);
    scrollToSides();
  };
}

function showStoryText(step) {
  const { title, text, control = '', choices = [] } = step;
  $('#title').textContent = title;
  $('#story-text').replaceChildren(...paragraphs(text));
  $('#next').replaceChildren();

  $('#try').hidden = !step.try;
  $('#try p').textContent = step.try;
  $('#try small').textContent = control;
  $('#try .choice').hidden = !choices.length;
}

/** Returns the edits that select `policyNames` and apply `settings`, an object with dotted keys. */
function listStoryEdits(policyNames, settings) {
  // The scenario gets exactly the policies on the screen, in case the reader edits it. The
  // assertions of an example are about its own policies and settings.
  const tables = policyNames.map(name => `${name} = {}`);
  return [
    ...setEdit('expect', 'unset'),
    ...setEdit('policy', `{ ${tables.join(', ')} }`),
    ...Object.entries(settings).flatMap(([path, value]) => setEdit(path, JSON.stringify(value))),
  ];
}
