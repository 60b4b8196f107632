// The start page and the guided tour, and the description of a scenario. A step of the tour is a
// sample with one setting to change.
'use strict';

let tour = [],
  startScenario;
const isStory = () => document.body.dataset.view === 'story';

/**
 * Parses the comment at the top of a scenario into its `text`. The comment of an import also lists
 * what was `imported`, and what is left `toCheck`.
 */
function parseHeaderComment(toml) {
  const all = toml
    .slice(0, toml.search(/^[^#]/m))
    .split('\n')
    .map(line => line.slice(2))
    .filter(Boolean);
  const isToCheck = line => line.startsWith('to check: '),
    lines = all.filter(line => !isToCheck(line));
  const read = lines.splice(lines.some(line => /[^.]\.( |$)/.test(line)) ? Infinity : 1);
  return {
    text: lines.join(' '),
    imported: read,
    toCheck: all.filter(isToCheck).map(line => line.slice(10)),
  };
}

/**
 * Returns the assumptions of a scenario as pairs of a question and the assumed value. Commands in
 * parentheses are removed from the questions.
 */
function parseAssumptions(toml) {
  const parseEntry = ([, question, value]) => {
    const us = /^"(\d+)us"$/.exec(value)?.[1];
    return [
      question.replace(/ \(.*\)/, ''),
      us ? formatDuration(us / 1000) : value.replaceAll('"', ''),
    ];
  };
  return [
    ...new Map(
      Array.from(toml.matchAll(/^ask = "(.*?\?).*\nkey = .*\nvalue = (.*)$/gm), parseEntry),
    ),
  ];
}

/** Shows the scenario's name, description and assumptions. */
function showAbout() {
  const { text, imported: read, toCheck: open } = parseHeaderComment(current.toml),
    assumptions = parseAssumptions(current.toml),
    about = $('#about');
  // Rebuilding an unchanged description would collapse the sections that the user has opened.
  if (
    about.shown === (about.shown = JSON.stringify([animation.name, text, read, open, assumptions]))
  )
    return;
  const collapsible = (title, items) =>
    createElement(
      'details',
      { hidden: !items.length },
      createElement('summary', {}, title),
      createElement('ul', {}, ...items.map(item => createElement('li', {}, ...item))),
    );
  about.replaceChildren(
    createElement('h3', {}, animation.name),
    createElement('p', {}, ...withCodeSpans(typeset(text))),
    collapsible(
      `This rests on ${assumptions.length} guess${assumptions.length > 1 ? 'es' : ''}`,
      assumptions.length
        ? [
            ...assumptions.map(([question, value]) => [
              ...withCodeSpans(question),
              ' ',
              createElement('b', {}, value),
            ]),
            ['You can change them in the scenario.'],
          ]
        : [],
    ),
    collapsible(`To check (${open.length})`, open.map(withCodeSpans)),
    collapsible('What was read', read.map(withCodeSpans)),
  );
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
  );
  player.selection = [0, -1];
  stopDrill();
  isUserFleet = followsWorst = false;
  if (!isFleet) stopRun();
  notify('');
}

/** Shows the start page. The first sentence of the start scenario's comment is its title. */
function showStart() {
  const [, title, text] = /^(.*?\.) (.*)$/s.exec(parseHeaderComment(startScenario).text);
  showStory({ title, text, toml: startScenario, begin: 3 });
  $('#begin').append(
    createElement('a', { className: 'main', href: '#tour-1' }, 'Take the tour'),
    createElement(
      'button',
      { className: 'plain', onclick: () => $('#create').showModal() },
      'Your own fleet',
    ),
    createElement(
      'p',
      { className: 'on-site' },
      'Everything runs in your browser. For large logs, ',
      createElement('a', { href: 'README.html' }, 'install lbsim'),
      '.',
    ),
  );
}

/** Shows a step of the tour, counted from 0. */
function showStep(stepIndex) {
  const step = tour[stepIndex],
    { toml } = samples.find(({ name }) => name === step.sample);
  showStory({ ...step, text: parseHeaderComment(toml).text, toml });
  $('#steps').replaceChildren(
    ...tour.map(({ title }, index) =>
      createElement('a', {
        href: `#tour-${index + 1}`,
        title,
        ariaLabel: `Step ${index + 1}: ${title}`,
        ariaCurrent: index === stepIndex ? 'step' : null,
      }),
    ),
  );
  const next =
    stepIndex + 1 < tour.length
      ? createElement('a', { className: 'main', href: `#tour-${stepIndex + 2}` }, 'Next')
      : createElement(
          'button',
          { className: 'main', onclick: () => $('#create').showModal() },
          'Your own fleet',
        );
  const openStepFleet = () => openFleet({ toml: current.toml, sides: current.sides });
  $('#next').append(
    next,
    createElement('button', { className: 'plain', onclick: openStepFleet }, 'Open this fleet'),
  );
}

function showStory({ title, text, toml, sides = [], begin = 0, control, choices = [], ...step }) {
  showView('story');
  $('#title').textContent = title;
  $('#story-text').replaceChildren(...withCodeSpans(text));
  $('#steps').replaceChildren();
  for (const buttons of document.querySelectorAll('.next')) buttons.replaceChildren();
  $('#try').hidden = !choices.length;
  $('#try p').textContent = step.try;
  $('#try small').textContent = control;
  const play = (choice, index) => {
    [...$('#try .choice').children].forEach((button, position) =>
      button.setAttribute('aria-pressed', position === index),
    );
    if (!player.isPlaying || choice === choices[0]) playFrom(begin);
    const edits = Object.entries(choice?.set ?? {}).map(([path, value]) => ({
      set: path,
      to: JSON.stringify(value),
    }));
    requestChange('open', () => ({ toml, sides: choice?.sides ?? sides, edits, test: null }));
  };
  $('#try .choice').replaceChildren(
    ...choices.map((choice, index) =>
      createElement('button', { onclick: () => play(choice, index) }, choice.name),
    ),
  );
  $('#learned').replaceChildren(...withCodeSpans(step.conclusion ?? ''));
  const source = /^(docs.*)md$/.exec(step.source)?.[1];
  const link =
    isSite && source ? createElement('a', { href: `${source}html` }, 'How this was measured') : '';
  $('#real').replaceChildren(...withCodeSpans(step.real ?? ''), ' ', link);
  play(choices[0], 0);
  scrollTo(0, 0);
}
