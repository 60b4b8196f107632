// Collects the frames of an animation, and computes the statistics that the player shows.
'use strict';

/** The number of requests in transit is roughly Poisson distributed. This many deviations are rare. */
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
 * The fields of an animation's header, and its `sides`, which `createSide` describes. The first
 * `framesLoaded` frames have arrived.
 */
class AnimationData {
  constructor(header) {
    Object.assign(this, header);
    const hues = chooseHues(header.sides);
    this.sides = header.sides.map((side, index) => createSide(header, side, hues[index]));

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

  /** Reads all frames, and then the `results` of all sides. Calls `onFrame()` after each frame. */
  async read(reader, onFrame) {
    for (let sequence = 0; sequence < this.frames * this.sides.length; sequence++) {
      const index = sequence % this.sides.length;
      const side = this.sides[index];
      const bytes = await reader.frame();
      if (!bytes) break;

      this.add(side, decodeFrame(bytes, side));
      if (index === this.sides.length - 1) {
        this.framesLoaded++;
        onFrame();
      }
    }

    const end = JSON.parse((await reader.line()) || '{"error": "the stream ended early"}');
    if (end.error) throw new Error(end.error);
    this.results = end.sides;
  }

  /** Appends a frame to a side. Each step uses the columns that the steps before it have filled. */
  add(side, frame) {
    const i = this.framesLoaded;
    this.addRequests(side, frame, i);
    this.addLatency(side, frame, i);
    this.addLoad(side, frame, i);
    this.addStuck(side, frame, i);
    this.addErrorRate(side, i);
    this.addMessages(side, frame);
    side.frames.push(frame);
  }

  /** Returns the frame one second before frame `i`. It is negative in the first second. */
  secondBefore(i) {
    return i - Math.round(1 / this.step_s);
  }

  addRequests(side, { failed, ended, arrived, held }, i) {
    const previous = Math.max(0, i - 1);
    side.held[i] = held;
    side.failed[i] = side.failed[previous] + failed;
    side.ended[i] = side.ended[previous] + ended;
    side.in_flight[i] = side.in_flight[previous] + arrived - ended;
  }

  addLatency(side, { p50, p99 }, i) {
    side.p50[i] = p50;
    side.p99[i] = p99;

    // In the first second, only the fastest requests have ended.
    if (this.secondBefore(i) >= 0 && p99 < this.minP99) this.minP99 = p99;
    if (p99 > this.maxP99) this.maxP99 = p99;
  }

  addLoad(side, frame, i) {
    let slots = 0;
    let busy = 0;
    for (let k = 0; k < side.servers; k++) {
      const busyWorkers = countBusyWorkers(side, frame, k);
      busy += busyWorkers;
      if (frame.state[k] !== ABSENT) slots += side.slots[k];
      side.longest[i] = Math.max(side.longest[i], frame.open[k] - busyWorkers);
    }
    this.maxWaiting = Math.max(this.maxWaiting, side.longest[i]);

    side.shares[i] = busy / (slots || 1);
    const lastSecond = side.shares.subarray(Math.max(0, this.secondBefore(i) + 1), i + 1);
    side.busy[i] = sumOf(lastSecond) / lastSecond.length;
  }

  addStuck(side, { open, state }, i) {
    const time_s = (i + 1) * this.step_s;
    const isSwallowing = this.events.some(
      event => swallowsRequests(event) && isActive(event, time_s),
    );

    // With hedges or timeouts, servers can have more requests than clients wait for.
    side.in_transit[i] = Math.max(0, side.in_flight[i] - side.held[i] - sumOf(open));

    const hanging = sumOf(open.filter((_, k) => state[k] === HANGING));
    // After the fault, a backlog with another cause must not count as stuck.
    const maxLost = isSwallowing ? Infinity : side.stuckAfterFault;
    const lost = Math.min(this.lostBacklog(side, i), maxLost);
    side.stuck[i] = Math.min(side.in_flight[i], hanging || lost);
    if (isSwallowing) side.stuckAfterFault = side.stuck[i];

    // A request counts from the moment that it is stuck, because its timeout may be minutes away.
    // After the fault, `stuck` is only an estimate, whose noise would look like errors.
    const before = side.counted_stuck[Math.max(0, i - 1)];
    side.counted_stuck[i] = isSwallowing ? side.stuck[i] : Math.min(side.stuck[i], before);
  }

  addErrorRate(side, i) {
    const inLastSecond = column => column[i] - (column[this.secondBefore(i)] ?? 0);
    // A stuck request that fails leaves the stuck ones, and so does not count a second time.
    const growth = inLastSecond(side.counted_stuck);
    const total = Math.max(1, inLastSecond(side.ended) + growth);

    side.error_rate[i] = Math.max(0, inLastSecond(side.failed) + growth) / total;
    side.stuck_rate[i] = Math.max(0, growth) / total;
    this.maxErrorRate = Math.max(this.maxErrorRate, side.error_rate[i]);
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
   * Returns how many more requests are in transit in frame `i` than before the first fault that
   * swallows requests, or 0 if chance explains the difference. Such requests stay open after the
   * fault has ended, and no server reports them. Requests in a queue do not count, because the
   * remaining servers get busier during a fault.
   */
  lostBacklog({ in_transit }, i) {
    const fault = this.events.find(swallowsRequests);
    if (!fault || fault.from_s > i * this.step_s) return 0;

    const before = fault.from_s ? in_transit[this.frame(fault.from_s)] : 0;
    const growth = in_transit[i] - before;
    return growth > SIGNIFICANT_DEVIATIONS * Math.sqrt(in_transit[i] + before) ? growth : 0;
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

/** Returns the hue of each side: that of its policy, or else one that no other side has. */
function chooseHues(sides) {
  const policyHues = sides.map(side => POLICY_HUES.get(side.policy));
  const freeHues = HUES.filter(hue => !policyHues.includes(hue));
  return policyHues.map((hue, index) => hue ?? freeHues.shift() ?? HUES[index % HUES.length]);
}

/** Returns a side without frames. `description` is its entry in the `header`. */
function createSide(header, description, hue) {
  const { servers, nodes, view_stride, groups, zones } = header;
  const slots = new Uint16Array(servers);
  for (const { first, count, concurrency } of groups) slots.fill(concurrency, first, first + count);

  const perFrame = () => new Float64Array(header.frames);
  return {
    ...description,
    hue,
    servers,
    zones,
    nodes,
    view_stride,
    /** The number of workers of each server. */
    slots,
    maxSlots: slots.reduce((max, count) => Math.max(max, count), 1),
    frames: [],

    /** The latency over the last second, in milliseconds. */
    p50: perFrame(),
    p99: perFrame(),
    /** The requests that failed, and all requests that ended, up to the frame. */
    failed: perFrame(),
    ended: perFrame(),
    /** The open requests, and those of them that wait at load balancers. */
    in_flight: perFrame(),
    held: perFrame(),
    /** The open requests that are neither at a server nor in the queue of a load balancer. */
    in_transit: perFrame(),
    /** The open requests that wait in vain because of a hang or a partition. */
    stuck: perFrame(),
    /** The `stuck` requests that have counted as errors. After a fault, they only become fewer. */
    counted_stuck: perFrame(),
    /** The fraction of the requests that failed or got stuck in the last second. */
    error_rate: perFrame(),
    /** The part of `error_rate` that got stuck. */
    stuck_rate: perFrame(),
    /** The utilization in the frame, and over the last second. */
    shares: perFrame(),
    busy: perFrame(),
    /** The most requests that a server has beyond its busy workers. */
    longest: perFrame(),

    hasGossip: ['gossip', 'monitors'].includes(description.sharing),
    maxDelay_s: 0,
    /** The requests that were stuck in the latest frame of a hang or a partition. */
    stuckAfterFault: 0,
    /** The number of recorded messages so far, by their kind. */
    messageCounts: MESSAGE_KINDS.map(() => 0),
    /** The failed requests so far of each recorded node, and then of all the others. */
    failedByNode: [],
  };
}

function countBusyWorkers(side, { open, queued }, k) {
  return Math.min(open[k] - queued[k], side.slots[k]);
}

/** Returns whether frame `i` ends the run, and its results have arrived. */
const isOutcome = ({ frames, results }, i) => i === frames - 1 && Boolean(results);
