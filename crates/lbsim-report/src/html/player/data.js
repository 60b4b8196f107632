// Collects the frames of an animation, and computes the statistics that the player shows.
'use strict';

/** The number of requests in flight is roughly Poisson distributed. This many deviations are rare. */
const SIGNIFICANT_DEVIATIONS = 3;
/** The most crosses that rise from one node for the failed requests of one frame. */
const MAX_FAILURE_MARKS = 8;
/** The names of the sides' colors in `animation.css`. */
const HUES = [...'abcdef'];
/** The policies that have the same color in every figure. */
const POLICY_HUES = new Map([
  ['lowest_latency', 'a'],
  ['adaptive', 'b'],
  ['two_choices', 'c'],
  ['least_connections', 'd'],
  ['round_robin', 'e'],
  ['random', 'f'],
]);

/**
 * The fields of an animation's header, and the frames of each side. The first `framesLoaded` frames
 * have arrived.
 *
 * A side also has these arrays, with one value per frame:
 * - `p50`, `p99`: the latency over the last second, in milliseconds
 * - `failures`, `failed`: the requests that failed in the frame, and up to the frame
 * - `ended`: the requests that ended up to the frame
 * - `got_stuck`: the net growth of `stuck` during faults, up to the frame
 * - `error_rate`: the fraction of the requests that failed or got stuck in the last second
 * - `stuck_rate`: the part of it that got stuck
 * - `in_flight`, `held`: the open requests, and those of them that wait at load balancers
 * - `stuck`: the open requests that wait in vain because of a hang or a partition
 * - `shares`, `busy`: the utilization in the frame, and over the last second
 * - `longest`: the most requests that a server has beyond its busy workers
 */
class AnimationData {
  constructor(header) {
    Object.assign(this, header);
    const columns = (...names) => names.map(name => [name, new Float64Array(this.frames)]);
    const policyHues = header.sides.map(side => POLICY_HUES.get(side.policy));
    const freeHues = HUES.filter(hue => !policyHues.includes(hue));

    const { servers, nodes, view_stride, groups, zones } = header;
    const slots = new Uint16Array(servers);
    for (const { first, count, concurrency } of groups)
      slots.fill(concurrency, first, first + count);

    this.sides = header.sides.map((side, index) => {
      return {
        ...side,
        hue: policyHues[index] ?? freeHues.shift() ?? HUES[index % HUES.length],
        servers,
        zones,
        nodes,
        view_stride,
        slots,
        frames: [],
        hasGossip: ['gossip', 'monitors'].includes(side.sharing),
        maxDelay_s: 0,
        /** The requests that were stuck in the latest frame of a hang or a partition. */
        stuckAfterFault: 0,
        /** The number of recorded messages so far, by their kind. */
        messageCounts: MESSAGE_KINDS.map(() => 0),
        /** The failed requests so far of each recorded node, and then of all the others. */
        failedByNode: [],
        maxSlots: slots.reduce((max, count) => Math.max(max, count), 1),
        ...Object.fromEntries(
          columns(
            'p50',
            'p99',
            'failures',
            'failed',
            'ended',
            'got_stuck',
            'error_rate',
            'stuck_rate',
            'in_flight',
            'held',
            'stuck',
            'shares',
            'busy',
            'longest',
          ),
        ),
      };
    });

    this.events.sort((a, b) => a.from_s - b.from_s);
    this.framesLoaded = 0;
    /** The longest queue of any server, on any side. */
    this.maxWaiting = 0;
    this.minP99 = Infinity;
    this.maxP99 = 0;
    this.maxErrorRate = 0;
    this.canGetStuck = this.events.some(swallowsRequests);
  }

  /** Returns whether any side has had a message of this kind. */
  hasMessages(kind) {
    return this.sides.some(side => side.messageCounts[kind]);
  }

  /** Reads all frames, and then the `results` of all sides. */
  async read(reader, onFrame) {
    for (let sequence = 0; sequence < this.frames * this.sides.length; sequence++) {
      const index = sequence % this.sides.length;
      const side = this.sides[index];
      const bytes = await reader.frame();
      if (!bytes) break;
      this.add(side, decodeFrame(bytes, side));
      if (index === this.sides.length - 1) onFrame(++this.framesLoaded);
    }
    const end = JSON.parse((await reader.line()) || '{"error": "the stream ended early"}');
    if (end.error) throw new Error(end.error);
    this.results = end.sides;
  }

  add(side, frame) {
    const i = this.framesLoaded;
    const previous = i ? i - 1 : 0;
    const secondAgo = i - Math.round(1 / this.step_s);

    const { failed, ended, arrived } = frame;
    side.failures[i] = failed;
    side.held[i] = frame.held;
    side.failed[i] = side.failed[previous] + failed;
    side.ended[i] = side.ended[previous] + ended;
    side.in_flight[i] = side.in_flight[previous] + arrived - ended;

    side.p50[i] = frame.p50;
    side.p99[i] = frame.p99;
    // In the first second, only the fastest requests have ended.
    if (secondAgo >= 0 && side.p99[i] < this.minP99) this.minP99 = side.p99[i];
    if (side.p99[i] > this.maxP99) this.maxP99 = side.p99[i];

    const { open, queued, state } = frame;
    let slots = 0;
    let busy = 0;
    let hanging = 0;
    for (let k = 0; k < side.servers; k++) {
      if (state[k] !== ABSENT) slots += side.slots[k];
      const busyWorkers = Math.min(open[k] - queued[k], side.slots[k]);
      busy += busyWorkers;
      if (state[k] === HANGING) hanging += open[k];
      side.longest[i] = Math.max(side.longest[i], open[k] - busyWorkers);
    }
    this.maxWaiting = Math.max(this.maxWaiting, side.longest[i]);
    side.shares[i] = busy / (slots || 1);
    const lastSecond = side.shares.subarray(Math.max(0, secondAgo + 1), i + 1);
    side.busy[i] = sumOf(lastSecond) / lastSecond.length;

    const isSwallowing = this.events.some(
      event => swallowsRequests(event) && isActive(event, (i + 1) * this.step_s),
    );
    // After the fault, a backlog with another cause must not count as stuck.
    const lost = Math.min(
      this.lostBacklog(side, i),
      isSwallowing ? Infinity : side.stuckAfterFault,
    );
    side.stuck[i] = Math.min(side.in_flight[i], hanging || lost);
    if (isSwallowing) side.stuckAfterFault = side.stuck[i];
    // A request counts from the moment that it is stuck, because its timeout may be minutes away.
    // After the fault, `stuck` is only an estimate, whose noise would look like errors.
    side.got_stuck[i] =
      side.got_stuck[previous] + (isSwallowing ? side.stuck[i] - side.stuck[previous] : 0);

    const inLastSecond = column => column[i] - (column[secondAgo] ?? 0);
    const gotStuck = Math.max(0, inLastSecond(side.got_stuck));
    const total = inLastSecond(side.ended) + gotStuck || 1;
    side.error_rate[i] = (inLastSecond(side.failed) + gotStuck) / total;
    side.stuck_rate[i] = gotStuck / total;
    this.maxErrorRate = Math.max(this.maxErrorRate, side.error_rate[i]);

    this.addMessages(side, frame);
    side.frames.push(frame);
  }

  /** Counts the messages of a new frame, and decides how many of its failed requests are drawn. */
  addMessages(side, frame) {
    for (const { kind, delay_s } of frame.messages()) {
      side.messageCounts[kind]++;
      side.hasGossip ||= kind === GOSSIP;
      side.maxDelay_s = Math.max(side.maxDelay_s, delay_s);
    }

    // Failed requests are sampled like the recorded attempts, but the first one is always drawn.
    const byNode = frame.nodes.map(node => node.failed);
    const marks = count => Math.ceil(count / frame.attemptsPerMessage);
    frame.failureMarks = [...byNode, frame.failed - sumOf(byNode)].map((count, node) => {
      const before = side.failedByNode[node] ?? 0;
      side.failedByNode[node] = before + count;
      return Math.min(MAX_FAILURE_MARKS, marks(before + count) - marks(before));
    });
  }

  /**
   * Returns how many more requests are in flight in frame `i` than before the first fault that
   * swallows requests, or 0 if chance explains the difference. Such requests stay open after the
   * fault has ended, and no server reports them.
   */
  lostBacklog({ in_flight }, i) {
    const fault = this.events.find(swallowsRequests);
    if (!fault || fault.from_s > i * this.step_s) return 0;
    const before = fault.from_s ? in_flight[this.frame(fault.from_s)] : 0;
    const growth = in_flight[i] - before;
    return growth > SIGNIFICANT_DEVIATIONS * Math.sqrt(in_flight[i] + before) ? growth : 0;
  }

  /** Returns the index of the latest loaded frame that has ended by `time_s`. */
  frame(time_s) {
    return clamp(0, Math.floor(time_s / this.step_s + 1e-6) - 1, this.framesLoaded - 1);
  }

  /** The simulated time up to which frames have arrived. */
  get end_s() {
    return this.framesLoaded * this.step_s;
  }

  /**
   * The most telling moment: when the longest queues of the sides differ most or, with one side,
   * when the queue is longest. If no request ever waits, it is the end of the run.
   */
  get highlight_s() {
    const [first, ...others] = this.sides.map(side => side.longest);
    const gaps = first.map((count, i) => {
      const counts = [count, ...(others.length ? others.map(other => other[i]) : [0])];
      return Math.max(...counts) - Math.min(...counts);
    });
    const widest = Math.max(...gaps);
    return widest ? (gaps.indexOf(widest) + 1) * this.step_s : this.duration_s;
  }
}

function countBusyWorkers(side, { open, queued }, k) {
  return Math.min(open[k] - queued[k], side.slots[k]);
}

/** Returns whether frame `i` ends the run, and its results have arrived. */
const isOutcome = ({ frames, results }, i) => i === frames - 1 && Boolean(results);
