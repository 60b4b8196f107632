// Says which servers or nodes a fault affects, when, and how.
//
// The header of an animation lists the faults as `events`. The `ids` of an event are its targets,
// as inclusive `[first, last]` ranges. A fault with a count hits the busiest servers instead, so
// each side lists its own targets as `fault_ids`.
'use strict';

/** The label of each kind of fault. It completes the sentence "Server 7 is ...". */
const FAULT_EFFECTS = {
  crash: 'down',
  slow: 'slow',
  fail_fast: 'returning errors',
  flap: 'flapping',
  concurrency: 'resized',
  add: 'added',
  drain: 'draining',
  remove: 'removed',
  restart: 'restarting',
  lie: 'reporting a false load',
  inconsistent: 'reporting impossible values',
  balancer_crash: 'down',
  registry_crash: 'down',
  balancer_leave: 'removed',
  balancer_join: 'added',
  network: 'cut off',
  reconnect: 'closed',
  spike: 'arriving at another rate',
  pause: 'paused',
  flush_cache: 'flushed',
  bad_requests: 'getting bad requests',
};

/** The kinds of faults that are not failures, and so are not red. */
const PLANNED_CHANGES = ['add', 'drain', 'remove', 'concurrency'];

/** The kinds of events that are over at once. Only their effect lasts. */
const INSTANT_CHANGES = ['flush_cache', 'add', 'balancer_join'];

const countIds = ids => sumOf(ids.map(([first, last]) => last + 1 - first));
const expandIds = ids =>
  ids.flatMap(([first, last]) => Array.from({ length: last + 1 - first }, (_, k) => first + k));

/** Returns whether the event leaves requests waiting for a response that never comes. */
const swallowsRequests = event => event.silent;

/** Returns when an event ends, but at most `limit_s`. */
const endOf = ({ kind, from_s, to_s }, limit_s) =>
  INSTANT_CHANGES.includes(kind) ? from_s : Math.min(to_s ?? Infinity, limit_s);

const isActive = (event, time_s) => event.from_s <= time_s && time_s < (event.to_s ?? Infinity);

/** Returns the event that has begun last by `time_s`. */
const findNewest = (events, time_s) => events.findLast(event => event.from_s <= time_s);

/** Counts the servers of a frame, except those that have not been added yet or were removed. */
const countPresent = ({ state }) => state.filter(value => value !== ABSENT).length;

/** Returns the targets of `event` on one side. */
const idsOn = (side, event) => side.fault_ids[event.fault] ?? event.ids;

/**
 * Gives `event` its targets on `side`. Those of a rolling restart are the servers that are down in
 * frame `i`.
 */
function withCurrentTargets(event, side, i) {
  if (event.kind !== 'restart') return { ...event, ids: idsOn(side, event) };

  const { frames } = side;
  const ids = [];
  for (const k of expandIds(idsOn(side, event)).filter(k => frames[i].state[k])) {
    if (ids.at(-1)?.[1] === k - 1) ids.at(-1)[1] = k;
    else ids.push([k, k]);
  }

  // A server that the restart has stopped is absent from the frame, but still belongs to the fleet.
  const stopped = expandIds(ids).filter(k => frames[i].state[k] === ABSENT).length;
  return { ...event, ids, among: countPresent(frames[i]) + stopped };
}

/** Returns the set of servers that are down, hang or return errors at the end of frame `i`. */
function failingServers({ events, step_s }, side, i) {
  const { state } = side.frames[i];
  const returnsErrors = event => event.kind === 'fail_fast' && isActive(event, (i + 1) * step_s);
  const active = events.filter(returnsErrors);
  const failing = new Set(active.flatMap(event => expandIds(idsOn(side, event))));
  state.forEach((value, k) => {
    if (value === ABSENT) failing.delete(k);
    else if (value) failing.add(k);
  });
  return failing;
}

/**
 * Names the targets of an event: `server 3`, `servers 3 to 5`, `servers 1, 4 and 7`, `12 servers`
 * or `server 3 of 40`.
 */
function describeTargets({ kind, of, ids, among }) {
  const noun = of === 'balancers' ? 'load balancer' : 'server';
  const [[first, last] = []] = ids;
  const suffix = among ? ` of ${formatCount(among)}` : '';

  if (kind === 'reconnect') return `all connections${suffix}`;
  if (kind === 'spike') return 'requests';
  if (kind === 'registry_crash') return 'the registry';

  if (countIds(ids) === 1) return `${noun} ${first}${suffix}`;
  if (ids.length === 1 && countIds(ids) > 2) return `${noun}s ${first} to ${last}${suffix}`;
  if (countIds(ids) > 5) return `${formatCount(countIds(ids))} ${noun}s${suffix}`;
  const all = expandIds(ids);
  return `${noun}s ${all.slice(0, -1).join(', ')} and ${all.at(-1)}${suffix}`;
}

/** Like `describeTargets`, in words that hold for all `sides`, each of which has its own busiest servers. */
function describeSharedTargets(event, sides) {
  const isAimed = side => String(idsOn(side, event)) !== String(event.ids);
  if (event.among || !sides.some(isAimed)) return describeTargets(event);

  const count = countIds(event.ids);
  return count === 1 ? 'the busiest server' : `the ${count} busiest servers`;
}

/** Describes a fault of the network that still lets requests through. */
function describePath({ messages, share, delay_s }) {
  const affected = share < 1 ? `${+(100 * share).toPrecision(6)}% of ${messages}` : messages;
  return delay_s
    ? `on a slow path (${affected} +${formatDuration(1000 * delay_s)})`
    : `losing ${affected}`;
}

function describeEffect({ kind, silent, factor, path }) {
  if (path && !silent) return describePath(path);
  if (kind === 'slow' && factor) return `${+factor.toPrecision(3)}x slower`;
  if (kind === 'spike') return `arriving at ${+factor.toPrecision(3)}x the rate`;
  return silent && kind === 'crash'
    ? 'hanging'
    : (FAULT_EFFECTS[kind] ?? kind.replaceAll('_', ' '));
}
