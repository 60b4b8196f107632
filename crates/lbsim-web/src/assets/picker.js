// The searchable dialog in which the user picks a policy or an example.
'use strict';

/**
 * Ranks how well an entry matches a search word. 0 is the best match, and `Infinity` is none. The
 * name counts most, then the title, the description and the scenario's text.
 */
function matchRank({ name, title = '', about, toml = '' }, word) {
  const parts = name.toLowerCase().split(/[\s_-]+/);
  const ranks = [
    name.toLowerCase() === word,
    name.toLowerCase().startsWith(word),
    parts.some(part => part.startsWith(word)),
    title.toLowerCase().includes(word),
    about.toLowerCase().includes(word),
    toml.toLowerCase().includes(word),
  ];
  const index = ranks.indexOf(true);
  return index < 0 ? Infinity : index;
}

/**
 * Lets the user pick one of `entries`. Each has a `name`, an `about` and a `group`, and may have a
 * `title`. With `isCollapsed`, only the first group is listed until the user searches or asks for all.
 * Returns the button of each entry.
 */
function openPicker(noun, entries, onChoice, isCollapsed = false) {
  const dialog = $('#choose');
  const search = dialog.querySelector('input');
  const list = dialog.querySelector('.list');
  dialog.setAttribute('aria-label', noun);
  search.placeholder = `Search ${noun}`;
  search.value = '';

  const buttons = new Map();
  for (const entry of entries) {
    const button = createEntryButton(entry, () => {
      dialog.close();
      onChoice(entry);
    });
    buttons.set(entry, button);
  }

  function showFirstGroup() {
    const firstGroup = entries.filter(({ group }) => group === entries[0].group);
    const showAll = createElement(
      'button',
      { className: 'more' },
      `Show all ${entries.length} ${noun}`,
    );
    showAll.onclick = () => {
      isCollapsed = false;
      showMatches();
      buttons.get(entries[firstGroup.length]).focus();
    };
    list.replaceChildren(...withGroupHeadings(firstGroup, buttons), showAll);
  }

  function showMatches() {
    const words = search.value
      .toLowerCase()
      .split(/[\s_]+/)
      .filter(Boolean);
    const matches = rankEntries(entries, words);

    if (words.length) list.replaceChildren(...matches.map(entry => buttons.get(entry)));
    else if (isCollapsed) showFirstGroup();
    else list.replaceChildren(...withGroupHeadings(entries, buttons));

    if (!matches.length) {
      const hint = 'No matches. Try a single word, such as "retries" or "haproxy".';
      list.append(createElement('p', {}, hint));
    }
    list.scrollTop = 0;
  }

  showMatches();
  search.oninput = showMatches;
  dialog.onkeydown = event => handlePickerKey(event, search, list);
  dialog.showModal();
  return buttons;
}

function createEntryButton(entry, onclick) {
  return createElement(
    'button',
    { onclick },
    createElement('b', {}, entry.name),
    entry.title ? ` ${entry.title}` : '',
    createElement('small', {}, ...withCodeSpans(entry.about)),
  );
}

/** Returns the entries that match all `words`, best first. The best has exactly these words as its name. */
function rankEntries(entries, words) {
  const matches = [];
  for (const entry of entries) {
    const rank = Math.max(0, ...words.map(word => matchRank(entry, word)));
    const isExact = entry.name.toLowerCase() === words.join('_');
    if (rank < Infinity) matches.push({ entry, rank: isExact ? -1 : rank });
  }
  return matches.sort((a, b) => a.rank - b.rank).map(({ entry }) => entry);
}

/** Returns the buttons of `entries`, with a heading before each group. */
function withGroupHeadings(entries, buttons) {
  const elements = [];
  let previousGroup;
  for (const entry of entries) {
    if (entry.group !== previousGroup) elements.push(createElement('h3', {}, entry.group));
    elements.push(buttons.get(entry));
    previousGroup = entry.group;
  }
  return elements;
}

/** Moves the focus with the arrow keys. In the search field, Enter chooses the first match. */
function handlePickerKey(event, search, list) {
  const buttons = list.querySelectorAll('button:enabled');
  if (event.key === 'Enter' && document.activeElement === search) {
    event.preventDefault();
    list.querySelector('button')?.click();
    return;
  }

  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step) return;

  const focusable = [search, ...buttons];
  const next = focusable[focusable.indexOf(document.activeElement) + step];
  if (next) {
    event.preventDefault();
    next.focus();
  }
}

let policies = [];
let examples = [];

/**
 * Returns the change that shows another policy on a side. If the other side shows that policy, the
 * two swap. A single side gets a second one. All policies shown are added to the scenario, so that `lbsim run` compares them too.
 */
function changeForPolicy(side, name) {
  const shown = animation.sides.map(({ policy }) => policy);
  const sides =
    shown.length === 1
      ? [...new Set([...shown, name])]
      : shown.map(policy => (policy === name ? shown[side] : policy)).with(side, name);
  return { sides, edits: sides.map(policy => ({ policy })) };
}

function choosePolicy(side) {
  if (scenarioErrors.length) return notify(FIX_ERRORS_FIRST);

  const custom = animation.defined_policies.filter(name =>
    policies.every(builtIn => builtIn.name !== name),
  );
  const entries = [
    ...custom.map(name => ({
      name,
      about: 'Defined in the scenario file.',
      group: 'Custom policies',
    })),
    ...policies,
  ];
  const buttons = openPicker('policies', entries, ({ name }) =>
    requestSingleChange(() => changeForPolicy(side, name)),
  );

  const showRefusals = refusals =>
    entries.forEach((entry, index) => {
      if (!refusals[index]) return;
      buttons.get(entry).disabled = true;
      buttons.get(entry).lastChild.textContent = refusals[index];
    });
  return createCheck(() => entries.map(({ name }) => changeForPolicy(side, name)), showRefusals)(0);
}

const chooseExample = () =>
  openPicker('examples', examples, ({ toml }) => openFleet({ toml }), true);
