// Lists with a search: policies, and samples.
'use strict';

/** How well an entry has a word, 0 the best: its name is it, begins with it or has a part that does; then its title, then
 *  its description has it, then the scenario. */
function rank({ name, title = '', about, toml = '' }, word) {
  const parts = name.toLowerCase().split(/[\s_-]+/);
  const ranks = [
    name.toLowerCase() === word, name.toLowerCase().startsWith(word), parts.some(part => part.startsWith(word)),
    title.toLowerCase().includes(word), about.toLowerCase().includes(word),
    toml.toLowerCase().includes(word),
  ];
  const found = ranks.indexOf(true);
  return found < 0 ? Infinity : found;
}

/** Lets the user choose one of `entries`: each has `name`, `about`, and if it applies `title` and `group`. */
function choose(what, entries, onChoice) {
  const dialog = $('#choose'), search = dialog.querySelector('input'), list = dialog.querySelector('.list');
  dialog.setAttribute('aria-label', what);
  search.placeholder = `Search ${what}`;
  const buttons = new Map(entries.map(entry => [entry, make('button', {
    onclick() {
      dialog.close();
      onChoice(entry);
    },
  }, make('b', {}, entry.name), entry.title ? ` ${entry.title}` : '', make('small', {}, ...coded(entry.about)))]));
  search.value = '';
  search.oninput = () => {
    const words = search.value.toLowerCase().split(/[\s_]+/).filter(Boolean);
    const ranked = entries.map(entry => [Math.max(0, ...words.map(word => rank(entry, word))), entry]);
    const found = ranked.filter(([rank]) => rank < Infinity);
    if (words.length) found.sort(([one], [other]) => one - other);
    let last;
    list.replaceChildren(...found.flatMap(([, entry]) => {
      const isNew = !words.length && entry.group !== last;
      last = entry.group;
      return isNew ? [make('h3', {}, entry.group), buttons.get(entry)] : [buttons.get(entry)];
    }));
    if (!found.length) list.append(make('p', {}, 'Nothing has these words. Try one word, such as "retries" or "haproxy".'));
    list.scrollTop = 0;
  };
  search.oninput();
  dialog.onkeydown = event => {
    const shown = [search, ...list.querySelectorAll('button')], at = shown.indexOf(document.activeElement);
    const next = shown[at + { ArrowDown: 1, ArrowUp: -1 }[event.key]], isChosen = event.key === 'Enter' && at === 0;
    if (!next && !isChosen) return;
    event.preventDefault();
    if (isChosen) shown[1]?.click();
    else next.focus();
  };
  dialog.showModal();
}

let policies = [], samples = [];
/** Another policy on a side. The scenario gets all that are shown, so that `lbsim run` says how they do. */
function comparing(side, name) {
  const sides = film.free.map(({ policy }) => policy).with(side, name);
  return { sides, edits: sides.map(policy => ({ policy })) };
}
function choosePolicy(side) {
  const own = sections(now.toml).filter(name => policies.every(known => known.name !== name));
  const entries = [...own.map(name => ({ name, about: 'As the scenario has it.', group: 'Your own' })), ...policies];
  choose('policies and systems', entries, ({ name }) => change(`side ${side}`, () => comparing(side, name)));
}
const chooseSample = () => choose('samples', samples, ({ toml }) => openFleet({ toml }));
