// What somebody sees who has no fleet yet: an accident, and a tour in steps. A step is a sample with one thing to change.
'use strict';

let tour = [], opening;
const isStory = () => document.body.dataset.view === 'story';

/** The comment at the top of a scenario: its `text`; of an import also what was `read`, and what is `open`. */
function comment(toml) {
  const all = toml.slice(0, toml.search(/^[^#]/m)).split('\n').map(line => line.slice(2)).filter(Boolean);
  const isOpen = line => line.startsWith('to check: '), lines = all.filter(line => !isOpen(line));
  const read = lines.splice(lines.some(line => /[^.]\.( |$)/.test(line)) ? Infinity : 1);
  return { text: lines.join(' '), read, open: all.filter(isOpen).map(line => line.slice(10)) };
}

/** What no file says: each question without the command that answers it, and the value that stands in. */
function guesses(toml) {
  const guess = ([, question, value]) => {
    const us = /^"(\d+)us"$/.exec(value)?.[1];
    return [question.replace(/ \(.*\)/, ''), us ? duration(us / 1000) : value.replaceAll('"', '')];
  };
  return [...new Map(Array.from(toml.matchAll(/^ask = "(.*?\?).*\nkey = .*\nvalue = (.*)$/gm), guess))];
}

/** What the scenario says about itself. */
function showAbout() {
  const { text, read, open } = comment(now.toml), guessed = guesses(now.toml), about = $('#about');
  if (about.shown === (about.shown = JSON.stringify([film.name, text, read, open, guessed]))) return; // What is unfolded stays so.
  const folded = (title, items) => make('details', { hidden: !items.length },
    make('summary', {}, title), make('ul', {}, ...items.map(item => make('li', {}, ...item))));
  about.replaceChildren(
    make('h3', {}, film.name),
    make('p', {}, ...coded(typeset(text))),
    folded(`This rests on ${guessed.length} guess${guessed.length > 1 ? 'es' : ''}`, guessed.length ? [
      ...guessed.map(([question, value]) => [...coded(question), ' ', make('b', {}, value)]),
      ['You can change them in the scenario.'],
    ] : []),
    folded(`To check (${open.length})`, open.map(coded)),
    folded('What was read', read.map(coded)),
  );
}

/** Shows a view: `story` has the film and a text, `fleet` the film and all controls. */
function show(view) {
  document.body.dataset.view = view;
  const isFleet = view === 'fleet';
  Object.assign(player.options, isFleet ? FLEET : { onPolicy: null, onServers: null, onFault: null });
  player.chosen = [0, -1];
  stopDrill();
  isOwn = follows = false;
  if (!isFleet) stopRun();
  tell('');
}

/** The first page. */
function showStart() {
  const [, title, text] = /^(.*?\.) (.*)$/s.exec(comment(opening).text);
  tellStory({ title, text, toml: opening, begin: 3 });
  $('#begin').append(
    make('a', { className: 'main', href: '#tour-1' }, 'Take the tour'),
    make('button', { className: 'plain', onclick: () => $('#own').showModal() }, 'Your own fleet'),
    make('p', { className: 'on-site' }, 'Everything runs in your browser. For large logs, ', make('a', { href: 'README.html' }, 'install lbsim'), '.'),
  );
}

/** A step of the tour, counted from 0. */
function showStep(number) {
  const step = tour[number], { toml } = samples.find(({ name }) => name === step.sample);
  tellStory({ ...step, text: comment(toml).text, toml });
  $('#steps').replaceChildren(...tour.map(({ title }, index) => make('a', {
    href: `#tour-${index + 1}`, title, ariaLabel: `Step ${index + 1}: ${title}`,
    ariaCurrent: index === number ? 'step' : null,
  })));
  const next = number + 1 < tour.length
    ? make('a', { className: 'main', href: `#tour-${number + 2}` }, 'Next')
    : make('button', { className: 'main', onclick: () => $('#own').showModal() }, 'Your own fleet');
  const opens = () => openFleet({ toml: now.toml, sides: now.sides });
  $('#next').append(next, make('button', { className: 'plain', onclick: opens }, 'Open this fleet'));
}

function tellStory({ title, text, toml, sides = [], begin = 0, control, choices = [], ...step }) {
  show('story');
  $('#title').textContent = title;
  $('#told').replaceChildren(...coded(text));
  $('#steps').replaceChildren();
  for (const buttons of document.querySelectorAll('.next')) buttons.replaceChildren();
  $('#try').hidden = !choices.length;
  $('#try p').textContent = step.try;
  $('#try small').textContent = control;
  const play = (choice, index) => {
    [...$('#try .choice').children].forEach((button, each) => button.setAttribute('aria-pressed', each === index));
    if (!player.plays || choice === choices[0]) playFrom(begin);
    const edits = Object.entries(choice?.set ?? {}).map(([path, value]) => ({ set: path, to: JSON.stringify(value) }));
    change('open', () => ({ toml, sides: choice?.sides ?? sides, edits, accident: null }));
  };
  $('#try .choice').replaceChildren(...choices.map((choice, index) =>
    make('button', { onclick: () => play(choice, index) }, choice.name)));
  $('#learned').replaceChildren(...coded(step.conclusion ?? ''));
  const source = /^(docs.*)md$/.exec(step.source)?.[1];
  const link = isSite && source ? make('a', { href: `${source}html` }, 'How this was measured') : '';
  $('#real').replaceChildren(...coded(step.real ?? ''), ' ', link);
  play(choices[0], 0);
  scrollTo(0, 0);
}
