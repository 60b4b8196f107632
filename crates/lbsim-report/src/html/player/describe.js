// Describes one moment of an animation in words and numbers.
'use strict';

/** The share of the requests that are slower than the p99. */
const P99_TAIL = 0.01;
/** With more requests in flight per worker, more of them wait than are in service. */
const BACKLOG_PER_WORKER = 2;

/**
 * Lists one value per side after a label. `{0}` stands for the first side's name, which is omitted
 * if there is only one side.
 */
function listBySide(label, values) {
  const items = values.map((value, side) => `${value}\u00a0({${side}})`);
  return `${label}: ${values.length > 1 ? items.join(', ') : values[0]}.`;
}

/**
 * Returns the label of a p99 over a `period`. An error has no latency unless it is a timeout, so
 * the label warns if more requests failed than the p99 leaves out.
 */
function labelP99({ timeout_ms }, ms, errorRate, period) {
  const isTimeout = timeout_ms && ms >= timeout_ms;
  return errorRate > P99_TAIL && !isTimeout ? 'p99 of successes' : `p99, ${period}`;
}

/**
 * Returns the `values` of the metrics below a side, the `labels` of the first two, and the
 * `errorRate`. At the end of the run, these are its results, which count as `lbsim run` does.
 */
function describeMetrics(animation, index, i) {
  const side = animation.sides[index];
  const others = [
    formatCount(side.in_flight[i]),
    formatLatency(side, side.p50[i]),
    `${Math.round(side.busy[i] * 100)}%`,
  ];

  if (!isOutcome(animation, i)) {
    // If more than 1% of the requests are stuck, the p99 is one of them, and is still growing.
    const isStuck = side.stuck_rate[i] > P99_TAIL && side.p99[i] >= 0;
    const p99 = isStuck ? `> ${formatDuration(side.p99[i])}` : formatLatency(side, side.p99[i]);
    return {
      errorRate: side.error_rate[i],
      labels: [
        labelP99(side, side.p99[i], isStuck ? 0 : side.error_rate[i], 'last 1 s'),
        `${animation.canGetStuck ? 'Failed or stuck' : 'Errors'}, last 1 s`,
      ],
      values: [p99, formatPercentage(side.error_rate[i]), formatCount(side.stuck[i]), ...others],
    };
  }

  const [arrived, ok, stuck, p99] = ['arrived', 'ok', 'in_flight', 'latency_ms_p99'].map(
    name => animation.results[index].metrics[name].mean,
  );
  const errorRate = arrived ? 1 - ok / arrived : 0;
  return {
    errorRate,
    labels: [labelP99(side, p99, errorRate, 'overall'), 'Errors, overall'],
    values: [
      formatLatency(side, p99 ?? NaN),
      formatPercentage(errorRate),
      formatCount(stuck),
      ...others,
    ],
  };
}

/**
 * Summarizes the whole run: the failed requests as `lbsim run` counts them or, if none failed, the
 * latencies.
 */
function describeOutcome({ results, warmup_s }) {
  const values = (...names) => results.map(({ metrics }) => names.map(name => metrics[name].mean));
  const counts = values('arrived', 'ok', 'in_flight');
  const period = warmup_s ? ' after the warmup' : '';
  const requests = `${formatCount(Math.max(...counts.map(([arrived]) => arrived)))} requests${period}`;

  if (counts.every(([arrived, ok]) => arrived === ok)) {
    const latencies = values('latency_ms_mean', 'latency_ms_p99');
    const texts = latencies.map(pair => pair.map(ms => formatDuration(ms ?? NaN)).join(' / '));
    return listBySide(`None of the ${requests} failed. Mean / p99 latency`, texts);
  }

  const texts = counts.map(([arrived, ok, open]) => {
    const failed = `${formatCount(arrived - ok - open)} failed`;
    return open ? `${failed} and ${formatCount(open)} stuck` : failed;
  });
  return listBySide(`Result of ${requests}`, texts);
}

/**
 * Describes frame `i`: the latest fault and its effect on each side. `{0}`, `{1}` and so on stand
 * for the names of the sides. It is empty if the scenario has no fault.
 */
function describeMoment(animation, i) {
  const { events, sides, step_s } = animation;
  if (!events.length) return '';
  if (isOutcome(animation, i)) return describeOutcome(animation);

  const time_s = (i + 1) * step_s;
  const newest = findNewest(events, time_s);
  if (!newest) return `The first fault begins at ${+events[0].from_s.toFixed(1)} s.`;

  const event = withCurrentTargets(newest, sides[0], i);
  const hasNoTargets = event.among && !event.ids.length;
  const isOne = hasNoTargets || event.kind === 'registry_crash' || countIds(event.ids) === 1;
  const subject = hasNoTargets ? 'no server' : describeSharedTargets(event, sides);
  const state = isActive(event, time_s) ? describeEffect(event) : 'back to normal';
  const fault = `${capitalize(subject)} ${isOne ? 'is' : 'are'} ${state}.`;

  const effect =
    describeBacklog(animation, newest, i, isOne ? 'it' : 'them') ||
    describeFailures(animation, event, i);
  return effect ? `${fault} ${effect}` : fault;
}

/**
 * Lists the requests in flight on the servers of a fault, to which `pronoun` refers. It is empty
 * unless the requests pile up there on some side.
 */
function describeBacklog({ sides }, event, i, pronoun) {
  if (event.of !== 'servers') return '';

  const sumOverTargets = (side, column) => {
    const { ids } = withCurrentTargets(event, side, i);
    return sumOf(ids.map(([first, last]) => sumOf(column.subarray(first, last + 1))));
  };
  const open = sides.map(side => sumOverTargets(side, side.frames[i].open));
  if (Math.max(...open) <= BACKLOG_PER_WORKER * sumOverTargets(sides[0], sides[0].slots)) return '';
  return listBySide(`Requests in flight on ${pronoun}`, open.map(formatCount));
}

/** Lists the requests that have failed or got stuck since a fault began, or is empty. */
function describeFailures(animation, event, i) {
  const { sides } = animation;
  // A node loses its requests at the very moment of its crash, which can be the end of a frame.
  const before = animation.frame(event.from_s - (event.kind === 'balancer_crash' ? 1e-3 : 0));
  const failed = sides.map(side => side.failed[i] - side.failed[before]);

  if (swallowsRequests(event)) {
    const texts = sides.map(
      (side, index) =>
        `${formatCount(failed[index])} failed and ${formatCount(side.stuck[i])} stuck`,
    );
    return listBySide('Requests since the fault', texts);
  }
  if (!Math.max(...failed)) return '';
  return listBySide('Failed requests since the fault', failed.map(formatCount));
}

/**
 * Says how many load balancers know of the crash that `describeMoment` names in frame `i`. It is empty if
 * there is none, if not all views are recorded, or if several sides would make it too long.
 */
function describeConvergence(animation, i) {
  const [side, other] = animation.sides;
  const { nodes } = side.frames[i];
  const time_s = (i + 1) * animation.step_s;
  const newest = findNewest(animation.events, time_s);
  const crash = newest?.kind === 'crash' && isActive(newest, time_s) && newest;
  const isComplete = side.view_stride === 1 && side.nodes === nodes.length;
  if (!crash || other || !isComplete || side.nodes === 1 || isOutcome(animation, i)) return '';

  const running = nodes.filter(node => node.isRunning);
  const informed = running.filter(node =>
    expandIds(idsOn(side, crash)).every(k => node.status(k) === BELIEVED_DOWN),
  );
  return ` Detected by ${informed.length}\u00a0of\u00a0${running.length} load balancers.`;
}

/** Returns the text alternative of a side's canvas, for screen readers. */
function describeCanvas(animation, side, i, node) {
  const { open, queued, nodes } = side.frames[i];
  const highest = open.reduce((highest, count) => Math.max(highest, count), 0);
  const k = open.indexOf(highest);
  const sentences = [
    `Requests in flight per server with ${side.policy}.`,
    `Server ${k} has the most: ${highest - queued[k]} in service and ${queued[k]} queued.`,
  ];

  const isInView = nodes[node]?.isRunning && k % side.view_stride === 0;
  if (isInView) {
    const { isFull, load } = believedState(side, nodes[node], k / side.view_stride);
    sentences.push(`${nodeName(node)} believes that it ${isFull ? 'is full' : `has ${load}`}.`);
  }

  const failing = failingServers(animation, side, i).size;
  if (failing) sentences.push(`Failing servers: ${formatCount(failing)}.`);
  return sentences.join(' ');
}
