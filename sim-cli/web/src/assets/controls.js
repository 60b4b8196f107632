// What the user can change and break in a fleet.
'use strict';

// ---- Sliders ----------------------------------------------------------------------------------------------------

/** 1, 2, 5, 10 ... from `first` to `last`. */
function series(first, last) {
  const all = [];
  for (let power = 1; power <= last; power *= 10) all.push(power, 2 * power, 5 * power);
  return all.filter(value => value >= first && value <= last);
}
const set = (path, value) => [{ set: path, to: String(value) }];
const slowed = () => film.events.find(event => event.kind === 'slow' && event.factor && event.fault !== null);
const time = ms => ms === Infinity ? 'never' : duration(ms);
/** Whether a side has a value of its own for a key of all policies. */
const hasOwn = key => ({ own }) => key.split('.').reduce((table, part) => table?.[part], own) !== undefined;
const OWN = 'The file sets it for each policy.';
/** What holds on a side (`present`, none if it does not apply), the edits that set another value for all, and whether a
 *  side does not get it (`fixed`). The first three are always shown. */
const SLIDERS = [
  {
    label: 'Load', values: Array.from({ length: 29 }, (_, step) => 10 + 5 * step),
    say: value => `${value} % of capacity`,
    present: () => film.load_key && film.load * 100, edits: value => set(film.load_key, quoted(`${value}%`)),
  }, {
    label: 'Servers', say: value => `${number(value)}${film.groups.length > 1 ? ' in the first group' : ''}`,
    values: [2, 3, 4, 6, 8, 10, 12, 15, 20, 30, 40, 60, 80, 100, 150, 200, 400, 1000, 2000, 4000, 10000],
    present: () => film.groups[0].count, edits: value => set('servers.0.count', value),
  }, {
    label: 'One server is slower', values: [1, 2, 5, 10, 50], say: value => value === 1 ? 'no' : `${value} times`,
    present: () => slowed()?.factor ?? 1, edits: slow,
  }, {
    label: 'Load balancers', values: [1, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 50, 100], say: number,
    present: () => film.nodes, edits: value => set('nodes.count', value),
  }, {
    label: 'Servers report every', values: series(1, 5000), say: time,
    present: side => side.heartbeat_ms ?? Infinity, edits: value => set('heartbeat.interval', quoted(`${value}ms`)),
    fixed: side => side.heartbeat_ms === null, why: 'Servers do not report to these load balancers.',
  }, {
    label: 'Clients give up after', values: [...series(100, 10000), Infinity], say: time,
    present: side => side.timeout_ms ?? Infinity, fixed: hasOwn('workload.timeout'), why: OWN,
    edits: value => value < Infinity ? set('workload.timeout', quoted(`${value}ms`)) : [{ remove: 'workload.timeout' }],
  }, {
    label: 'Retries', values: [0, 1, 2, 3, 4, 5], say: number,
    present: side => side.retries, fixed: hasOwn('workload.retries.max'), why: OWN,
    edits: value => set('workload.retries.max', value),
  },
];
/** Changes the first slow server, or adds one at the moment shown. */
function slow(factor) {
  const event = slowed();
  if (event && factor > 1) return set(`faults.${event.fault}.slow.factor`, factor);
  if (event) return [{ remove: `faults.${event.fault}` }];
  return factor > 1 ? [fault(`slow = { servers = "${written($('#servers').value)}", factor = ${factor} }`)] : [];
}

function showSlider(index, text) {
  const [output, , input] = $('#sliders').children[index].children;
  output.textContent = text;
  input.setAttribute('aria-valuetext', text);
}

function makeSliders() {
  $('#sliders').append(...SLIDERS.map(({ label, values, say, edits }, index) => {
    const input = make('input', { type: 'range', min: 0, max: values.length - 1 });
    input.oninput = () => {
      const value = values[input.value];
      showSlider(index, say(value));
      change(label, () => ({ edits: edits(value) }));
    };
    return make('label', {}, label, make('output'), make('small'), input);
  }));
}

/** Shows the film's values, except where a newer one waits. */
function showControls() {
  SLIDERS.forEach(({ label, values, say, present, fixed = () => false, why }, index) => {
    const element = $('#sliders').children[index], [, note, input] = element.children, held = film.free.map(present);
    element.hidden = held[0] === null || held[0] === undefined;
    if (element.hidden || wanted.has(label)) return;
    const free = held.filter((_, side) => !fixed(film.free[side]));
    input.disabled = !free.length;
    // The largest: to raise it lowers no side.
    const value = Math.max(...input.disabled ? held : free);
    input.value = Math.max(0, values.findLastIndex(each => each <= value * 1.001));
    const texts = held.map(value => say(+value.toPrecision(3))), differ = new Set(texts).size > 1;
    showSlider(index, differ ? '' : texts[0]);
    const each = film.free.map(({ policy }, side) => `${policy}: ${texts[side]}`);
    note.textContent = [differ ? each.join(', ') : '', input.disabled ? why : ''].filter(Boolean).join('. ');
  });
  showDrill();
  showAbout();
  document.title = `lbsim: ${film.name}`;
  $('#undo').disabled = !past.length;
}

// ---- Faults -----------------------------------------------------------------------------------------------------

/** A fault from the moment shown on, for a fifth of the run if it ends at all. */
function fault(what, ends = true) {
  const lasts = ends ? `for = ${milliseconds(film.duration_s / 5)}, ` : '';
  return { add: 'faults', to: `{ at = ${milliseconds(player.t)}, ${lasts}${what} }` };
}
/** The ids that a user names, as the file writes them: `3` is `3..4`, and `3-5` is `3..6`. `30%` and `all` stay. */
function written(ids) {
  const [, first, last = first] = /^\s*(\d+)\s*(?:(?:-|–|to)\s*(\d+)\s*)?$/.exec(ids) ?? [];
  return first === undefined ? ids.trim() : `${first}..${Number(last) + 1}`;
}
/** What can be broken, and the faults that do it to `ids`, as the file writes them. */
const FAULTS = {
  servers: {
    Kill: ids => [fault(`crash = { servers = "${ids}" }`)],
    Errors: ids => [fault(`fail_fast = { servers = "${ids}" }`)],
    Hang: ids => [fault(`crash = { servers = "${ids}", silent = true }`)],
    Slow: ids => [fault(`slow = { servers = "${ids}", factor = 5 }`)],
    Drain: ids => [fault(`drain = { servers = "${ids}" }`)],
    Add: addServers,
  },
  nodes: {
    Kill: ids => [fault(`node_crash = { nodes = "${ids}" }`)],
    'Cut off': ids => [fault(`partition = { a = { nodes = "${ids}" }, b = { servers = "0..${film.servers}" } }`)],
    Leave: ids => [fault(`node_leave = { nodes = "${ids}" }`)],
  },
};
/** A tenth more servers, like those of the first group. */
function addServers() {
  const [{ name, count }] = film.groups, group = name ?? 'servers', more = Math.max(1, Math.round(count / 10));
  const added = fault(`add = { group = "${group}", count = ${more} }`, false);
  return name ? [added] : [...set('servers.0.name', quoted(group)), added];
}

function makeFaults() {
  for (const [of, actions] of Object.entries(FAULTS)) {
    $(`#${of}-faults`).append(...Object.entries(actions).map(([name, edits]) => make('button', {
      className: 'plain', textContent: name,
      onclick: () => change(`${of} ${name}`, () => ({ edits: edits(written($(`#${of}`).value)) })),
    })));
  }
}

function chooseServers(first, last) {
  $('#servers').value = first === last ? first : `${first}-${last}`;
  player.paint();
}

/** What the controls say of the moment shown. */
function showMoment(film, i) {
  if (isStory()) return;
  $('#when').textContent = `at ${player.t.toFixed(1)} s`;
  const [first, end] = written($('#servers').value).split('..').map(Number);
  player.chosen = end > first ? [first, end - 1] : [0, -1];
  const open = film.free.map(({ frames }) => number(total(frames[i].open.subarray(first, end))));
  const there = end > first && `Open requests at ${targets({ of: 'servers', ids: [[first, end - 1]] })}: `;
  $('#there').textContent = there ? `${there}${open.join(' left, ')}${open[1] ? ' right' : ''}.` : '';
}

/** A dialog that changes or deletes a fault. */
function openFault(event) {
  const dialog = $('#fault'), path = `faults.${event.fault}`;
  const { from, to, factor } = dialog.querySelector('form').elements;
  dialog.querySelector('p').textContent = `${capital(event.text)}.`;
  [from.value, to.value, factor.value] = [event.from_s, event.to_s ?? '', event.factor ?? ''];
  factor.parentElement.hidden = !event.factor;
  const lasts = () => {
    if (to.value) return set(`${path}.for`, milliseconds(to.value - from.value));
    return event.to_s === null ? [] : [{ remove: `${path}.for` }];
  };
  const slower = () => event.factor ? set(`${path}.slow.factor`, factor.value) : [];
  const edits = {
    delete: () => [{ remove: path }],
    change: () => [...set(`${path}.at`, milliseconds(from.value)), ...lasts(), ...slower()],
  };
  dialog.returnValue = '';
  dialog.onclose = () => edits[dialog.returnValue] && change(path, () => ({ edits: edits[dialog.returnValue]() }));
  dialog.showModal();
}

