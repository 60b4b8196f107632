// The buttons that inject faults, and the dialog that changes a fault.
'use strict';

/** During playback, the buttons are checked again after this much simulated time. */
const CHECK_INTERVAL_S = 0.5;

const tomlDuration = time_s => quote(`${time_s}s`);

// ---- New faults ---------------------------------------------------------------------------------

const hasPlaybackEnded = () => player.t > animation.duration_s - animation.step_s;

/** Returns when a new fault starts: now, after the warm-up, or in the middle of the run if the playback has ended. */
function findFaultStart() {
  const { warmup_s, duration_s } = animation;
  const now_s = hasPlaybackEnded() ? (warmup_s + duration_s) / 2 : player.t;
  return Math.max(animation.earliest_fault_s, Number(now_s.toFixed(3)));
}

/**
 * Returns the change that adds a fault. A temporary one lasts a fifth of the run. `pins` are edits that keep the
 * past as it is, and so is the lead-in, which a fault with a stated time would turn off.
 */
function changeForNewFault(faultToml, { isTemporary = true, pins = [] }) {
  const { duration_s, lead_in_s } = animation;
  const length_s = Number((duration_s / 5).toPrecision(4));
  const durationKey = isTemporary ? `for = ${tomlDuration(length_s)}, ` : '';
  const to = `{ at = ${tomlDuration(findFaultStart())}, ${durationKey}${faultToml} }`;
  const leadIn = lead_in_s ? setEdit('lead_in', tomlDuration(lead_in_s)) : [];
  return { edits: [...leadIn, ...pins, { add: 'faults', to }] };
}

/**
 * Returns the edits that write into the text which servers the past faults have hit in the simulation. Without them,
 * a new fault at the servers `[first, last]` could move a fault that is aimed at the busiest. Returns `null` if the
 * text cannot say that.
 */
function pinPastFaults([first, last]) {
  const { events, sides } = animation;
  const aimed = events.filter(event => event.is_aimed && event.from_s <= findFaultStart());
  const isMoved = event => {
    const versions = [event.ids, ...sides.map(side => idsOn(side, event))];
    const overlaps = versions.flat().some(([from, to]) => from <= last && first <= to);
    return overlaps && new Set(versions.map(String)).size > 1;
  };
  if (!aimed.some(isMoved)) return [];

  const edits = [];
  for (const event of aimed.filter(({ stated, fault }) => stated.index === fault)) {
    const [[from, to], ...others] = sides.flatMap(side => idsOn(side, event));
    if (others.some(range => String(range) !== String([from, to]))) return null;
    edits.push(
      ...setEdit(`faults.${event.fault}.${event.kind}.servers`, quote(`${from}..${to + 1}`)),
    );
  }
  return edits;
}

/** Returns the first and the last ID in a text such as `3` or `3-5`, or `null` for another text. */
function parseIds(text) {
  const match = /^\s*(\d+)\s*(?:(?:-|–|to)\s*(\d+)\s*)?$/.exec(text);
  return match && [match[1], match[2] ?? match[1]].map(Number).sort((a, b) => a - b);
}

/**
 * Returns the change that adds the fault `describe(targets)`. `text` names the `servers` or `nodes`
 * as the user does, and `targets` is that selection in TOML, where the end of a range is excluded.
 */
function changeForTargets(kind, text, describe) {
  const ids = parseIds(text);
  const count = animation[kind];
  const isShareOrName = /^\s*([\d.]+\s*%|[a-z_][\w.-]*)\s*$/i.test(text);
  if (ids ? ids[1] >= count : !isShareOrName) {
    const range = count > 1 ? `an ID from 0 to ${count - 1}, a range such as 0-1` : 'the ID 0';
    return { refusal: `Enter ${range}, or a share such as 30%.` };
  }

  const pins = kind === 'servers' ? pinPastFaults(ids ?? [0, count - 1]) : [];
  if (!pins)
    return { refusal: 'This would move the earlier fault at the busiest servers. Select others.' };
  const targets = quote(ids ? `${ids[0]}..${ids[1] + 1}` : text.trim());
  return changeForNewFault(describe(targets), { pins });
}

const onServers = describe => () => changeForTargets('servers', $('#servers').value, describe);
const onNodes =
  describe =>
  (text = $('#nodes').value) =>
    changeForTargets('nodes', text, describe);

/** The fault buttons by target and label. Each returns its change. */
const FAULTS = {
  servers: {
    Crash: onServers(ids => `crash = { servers = ${ids} }`),
    Errors: onServers(ids => `fail_fast = { servers = ${ids} }`),
    Hang: onServers(ids => `crash = { servers = ${ids}, mode = "hang" }`),
    Slow: onServers(ids => `slow = { servers = ${ids}, factor = 5 }`),
    Drain: onServers(ids => `drain = { servers = ${ids} }`),
    Add: changeForMoreServers,
  },
  nodes: {
    Crash: onNodes(ids => `balancer_crash = { balancers = ${ids} }`),
    Partition: onNodes(
      ids => `network = { balancers = ${ids}, remote.servers = "0..${animation.servers}" }`,
    ),
    Remove: onNodes(ids => `balancer_leave = { balancers = ${ids} }`),
  },
};

/** Returns the change that adds 10% more servers like those of the first group, in each of its zones. */
function changeForMoreServers() {
  const [{ count, by_zone }] = animation.groups;
  const extra = tomlCount(count, by_zone, number => Math.ceil(number / 10));
  return changeForNewFault(`add = { count = ${extra} }`, { isTemporary: false });
}

/** Requests the `change` of a new fault. If that fault does not start now, the playback resumes at it. */
function injectFault(change) {
  if (hasPlaybackEnded() || player.t < animation.earliest_fault_s) {
    player.seek(findFaultStart());
    player.play(player.allowsMotion);
  }
  requestSingleChange(() => change);
}

/** Crashes a load balancer now, and plays what follows. */
function crashNode(node) {
  injectFault(FAULTS.nodes.Crash(String(node)));
  player.play(player.allowsMotion);
}

const checkFaultButtons = createCheck(
  () => [
    ...Object.values(FAULTS).flatMap(changes => Object.values(changes).map(change => change())),
    FAULTS.nodes.Crash(String(player.selectedNode ?? 0)),
  ],
  refusals => {
    player.crashRefusal = refusals.pop();
    player.requestDraw();
    for (const target of Object.keys(FAULTS)) {
      const buttons = [...$(`#${target}-faults`).children];
      const reasons = disableRefused(buttons, refusals.splice(0, buttons.length));
      $(`#${target}-refusals`).replaceChildren(...reasons);
    }
  },
);

function initFaultButtons() {
  for (const [target, changes] of Object.entries(FAULTS)) {
    $(`#${target}-faults`).append(
      ...Object.entries(changes).map(([name, change]) =>
        createElement('button', { className: 'plain', onclick: () => injectFault(change()) }, name),
      ),
    );
    $(`#${target}`).oninput = followTargets;
  }
}

function followTargets() {
  player.refreshTheme();
  checkControls();
}

function chooseServers(first, last) {
  $('#servers').value = first === last ? first : `${first}-${last}`;
  followTargets();
}

/** The time for which the fault buttons were checked last. */
let checkedTime_s = 0;

/** Updates the fault controls with the time and the requests in flight of frame `i`. */
function showMoment(shown, i) {
  if (isStory() || !animation) return;
  const start_s = findFaultStart();
  $('#when').textContent =
    `at ${start_s.toFixed(1)} s${player.t < animation.earliest_fault_s ? ', after the warm-up' : ''}`;

  // The time matters only if a new fault can collide with another.
  const hasMoved = Math.abs(start_s - checkedTime_s) > (player.isPlaying ? CHECK_INTERVAL_S : 0);
  if (hasMoved && shown.events.length) {
    checkedTime_s = start_s;
    checkFaultButtons();
  }

  const ids = parseIds($('#servers').value);
  const isInFleet = ids && ids[1] < shown.servers;
  player.selection = isInFleet ? ids : [0, -1];
  $('#there').textContent = isInFleet ? describeInFlight(shown, i, ids) : '';
  shrinkToFit($('#there'));
}

function describeInFlight({ sides }, i, [first, last]) {
  const targets = describeTargets({ of: 'servers', ids: [[first, last]] });
  // During playback, the counts change faster than a text that one can read.
  if (player.isPlaying) return `Pause to see the requests in flight on ${targets}.`;

  const counts = sides.map(
    ({ policy, frames }) =>
      `${formatCount(sumOf(frames[i].open.subarray(first, last + 1)))} (${policy})`,
  );
  return `In flight on ${targets}: ${counts.join(', ')}`;
}

// ---- The dialog of a fault ----------------------------------------------------------------------

/** Opens the dialog that changes or deletes the fault from which `event` comes. */
function openFault({ stated, kind, factor }) {
  if (scenarioErrors.length) return notify(FIX_ERRORS_FIRST);

  const dialog = $('#fault');
  const form = dialog.querySelector('form');
  const events = animation.events.filter(event => event.stated.index === stated.index);
  $('#fault-text').textContent = events.map(({ text }) => `${capitalize(text)}.`).join(' ');

  // Each field stands for one key of the fault.
  const path = `faults.${stated.index}`;
  const fields = [
    { name: 'from', key: 'at', value: stated.at_s, format: tomlDuration, applies: true },
    {
      name: 'duration',
      key: 'for',
      value: stated.for_s,
      format: tomlDuration,
      applies: stated.takes_for,
    },
    {
      name: 'factor',
      key: `${kind}.factor`,
      value: factor,
      format: String,
      applies: factor !== null,
    },
  ];
  for (const { name, value, applies } of fields) {
    const input = form.elements[name];
    input.value = value ?? '';
    input.disabled = input.parentElement.hidden = !applies;
  }

  const editField = ({ name, key, value, format }) => {
    const typed = form.elements[name].value === '' ? null : Number(form.elements[name].value);
    if (typed === value) return [];
    return typed === null
      ? [{ remove: `${path}.${key}` }]
      : setEdit(`${path}.${key}`, format(typed));
  };
  const deletion = { edits: [{ remove: path }] };
  form.onsubmit = event => {
    event.preventDefault();
    const from_s = Number(form.elements.from.value);
    if (from_s < animation.earliest_fault_s && stated.at_s >= animation.earliest_fault_s) {
      $('#fault-error').textContent =
        `The results leave out the warm-up. Start at ${animation.earliest_fault_s} s or later.`;
      return;
    }
    return submitFault({ edits: fields.flatMap(editField) });
  };
  $('#delete').onclick = () => submitFault(deletion);

  const showRefusal = refusals => {
    const [reason = ''] = disableRefused([$('#delete')], refusals);
    $('#delete-refusal').replaceChildren(reason);
  };
  showRefusal([]);
  $('#fault-error').textContent = '';
  dialog.showModal();

  // The result must not reach the dialog of another fault.
  const { onsubmit } = form;
  const check = createCheck(
    () => [deletion],
    refusals => form.onsubmit === onsubmit && showRefusal(refusals),
  );
  return check(0);
}

/** Applies a `change` and closes the dialog. After a refusal, the dialog stays open with its values. */
async function submitFault(change) {
  if (change.edits.length) {
    const [refusal] = await findRefusals([change]).catch(error => [describeFailure(error)]);
    if (!$('#fault').open) return;
    $('#fault-error').textContent = refusal ?? '';
    if (refusal) return;
    requestSingleChange(() => change);
  }
  $('#fault').close();
}
