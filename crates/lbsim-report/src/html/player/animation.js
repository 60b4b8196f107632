// Plays an animation of a simulation. It shows policies side by side on the same requests.
//
// The player needs only the files of this directory. The interactive page, HTML reports and the
// documentation all use it. `lbsim_web::animation` defines and writes the stream format.
'use strict';

/** The bytes `{"er` as a little-endian number. They start an error that replaces a frame. */
const ERROR_PREFIX = 0x7265227b;
/** The number of requests in flight is roughly Poisson distributed. This many deviations are rare. */
const SIGNIFICANT_DEVIATIONS = 3;
/** Above this number of servers, a side is drawn once per frame instead of at every screen refresh. */
const MAX_SMOOTH_SERVERS = 5000;
/** The most crosses that rise from one node for the failed requests of one frame. */
const MAX_FAILURE_MARKS = 8;
/** The height of a row of fault labels below the timeline in rem, and the most rows with full labels. */
const LANE_HEIGHT = 1.5;
const MAX_LANES = 8;
/** The smallest size in pixels to which a text shrinks in order to fit. */
const MIN_FONT_SIZE = 10;
const SPEEDS = [0.1, 0.5, 1, 2, 10];
const PLAY_ICON = 'M4 2l10 6-10 6z';
const PAUSE_ICON = 'M3 2h4v12H3zM9 2h4v12H9z';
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
const COLORS = [
  'page',
  'ink',
  'soft',
  'muted',
  'line',
  'faint',
  'raised',
  'red',
  'red-pale',
  'control',
  'control-pale',
  ...HUES.flatMap(hue => [hue, `${hue}-text`, `${hue}-pale`]),
];
const PLAYER_HTML = `
  <p class="sentence">Simulating…</p>
  <div class="sides"></div>
  <div class="notes">
    <p class="view"><button class="plain" hidden></button><span></span></p>
    <p class="key"></p>
  </div>
  <div class="transport">
    <button class="play"><svg viewBox="0 0 16 16" aria-hidden="true"><path/></svg></button>
    <button class="plain step" aria-label="Previous frame" title="Previous frame (,)">‹</button>
    <button class="plain step" aria-label="Next frame" title="Next frame (.)">›</button>
    <div class="choice" role="group" aria-label="Speed"></div>
    <span class="clock"></span>
  </div>
  <div class="line">
    <canvas aria-hidden="true"></canvas>
    <div class="plot"><input type="range" min="0" aria-label="Simulated time"><div class="events"></div></div>
  </div>
  <p class="hidden" aria-live="polite"></p>`;
const SIDE_HTML = `
  <header><h2></h2><p><span></span> <strong></strong></p></header>
  <div class="fleet"><canvas role="img"></canvas><div class="nodes"></div></div>
  <dl>
    <div class="main"><dt></dt><dd></dd></div>
    <div class="main errors"><dt></dt><dd></dd></div>
    <div class="stuck"><dt>Stuck</dt><dd></dd></div>
    <div><dt>In flight</dt><dd></dd></div>
    <div><dt>Median</dt><dd></dd></div>
    <div><dt>Utilization</dt><dd></dd></div>
  </dl>`;

/**
 * Plays the animation in `source`, a stream or bytes, inside `element`. Returns the player.
 *
 * All `options` are optional:
 * - `onPolicy(side)`, `onServers(first, last)` and `onFault(event)` are called when the user clicks
 *   a policy, servers or a fault.
 * - `onNode(node)` is called when the user selects a load balancer. With `onCrashNode(node)`, the
 *   selected one gets a button that crashes it.
 * - `loops` restarts the animation at its end.
 * - `onFrame(animation, frame)` is called when another moment is shown.
 * - `keys` is the element whose key presses control the player. It defaults to `element`.
 */
function playAnimation(element, source, options = {}) {
  const player = new Player(element, options);
  const fail = error => {
    player.parts.sentence.textContent = `Cannot play the animation: ${error.message}`;
  };
  player
    .show(source)
    .then(animation => animation.complete)
    .catch(fail);
  return player;
}

/** Returns a stream of the bytes in a Base64-encoded gzip file. */
function decompressBase64(text) {
  const bytes = Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
  return new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
}

// ---- Data ---------------------------------------------------------------------------------------

/**
 * Reads lines and fixed numbers of bytes from a stream or from bytes. Reads are short at the end.
 */
class StreamReader {
  constructor(source) {
    this.stream = (
      source instanceof ReadableStream ? source : new Blob([source]).stream()
    ).getReader();
    this.pending = new Uint8Array(0);
  }

  async readMore() {
    const { done, value } = await this.stream.read();
    if (done) return false;
    const joined = new Uint8Array(this.pending.length + value.length);
    joined.set(this.pending);
    joined.set(value, this.pending.length);
    this.pending = joined;
    return true;
  }

  take(count) {
    const taken = this.pending.slice(0, count);
    this.pending = this.pending.subarray(count);
    return taken;
  }

  async bytes(count) {
    while (this.pending.length < count && (await this.readMore()));
    return this.take(count);
  }

  async line() {
    while (!this.pending.includes(10) && (await this.readMore()));
    return new TextDecoder().decode(this.take(this.pending.indexOf(10) + 1 || this.pending.length));
  }

  /** Reads one record. Returns `null` if the stream ends or has an error instead. */
  async frame() {
    while (this.pending.length < 4 && (await this.readMore()));
    if (this.pending.length < 4) return null;
    const size = new DataView(this.pending.buffer, this.pending.byteOffset).getUint32(0, true);
    if (size === ERROR_PREFIX) return null;
    const bytes = await this.bytes(4 + size);
    return bytes.length === 4 + size ? bytes : null;
  }
}

/**
 * Decodes the record of a frame. Views and messages are decoded when they are drawn, which keeps a
 * long animation small.
 */
function decodeFrame(bytes, { servers, view_stride }) {
  const data = new DataView(bytes.buffer);
  const [u16, u32] = [at => data.getUint16(at, true), at => data.getUint32(at, true)];
  const [p50, p99] = [4, 8].map(at => data.getFloat32(at, true));
  const [failed, ended, arrived, held, attemptsPerMessage] = [12, 16, 20, 24, 28].map(u32);
  const open = new Uint16Array(servers).map((_, k) => u16(33 + 5 * k));
  const queued = new Uint16Array(servers).map((_, k) => u16(35 + 5 * k));
  const state = new Uint8Array(servers).map((_, k) => bytes[37 + 5 * k]);
  const nodesStart = 33 + 5 * servers;
  const nodeSize = 11 + 3 * Math.ceil(servers / view_stride);
  const nodes = Array.from({ length: bytes[32] }, (_, node) => {
    const at = nodesStart + node * nodeSize;
    return {
      isRunning: Boolean(bytes[at]),
      failed: u32(at + 1),
      believedDown: u32(at + 5),
      age_ms: u16(at + 9) === 0xffff ? null : u16(at + 9),
      load: n => u16(at + 11 + 3 * n),
      status: n => bytes[at + 13 + 3 * n],
    };
  });
  const messages = () => {
    const all = [];
    for (let at = nodesStart + nodes.length * nodeSize; at < bytes.length; at += 10) {
      const [kind, time, delay_s] = [bytes[at], bytes[at + 1] / 16, u16(at + 2) / 1000];
      all.push({ kind, time, delay_s, node: u16(at + 4), peer: u32(at + 6) });
    }
    return all;
  };
  return {
    p50,
    p99,
    failed,
    ended,
    arrived,
    held,
    attemptsPerMessage,
    open,
    queued,
    state,
    nodes,
    messages,
  };
}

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

// ---- Player -------------------------------------------------------------------------------------

/** Returns DOM nodes for a name that may wrap after each underscore. */
function withBreakPoints(name) {
  return name.split(/(?<=_)/).flatMap(part => [part, document.createElement('wbr')]);
}

/** Sets the text of an element only if it differs, which avoids a needless layout. */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Reduces the font size of an element with a fixed height until its text fits. */
function shrinkToFit(element) {
  element.style.fontSize = '';
  let size = parseFloat(getComputedStyle(element).fontSize);
  while (element.scrollHeight > element.clientHeight && size > MIN_FONT_SIZE)
    element.style.fontSize = `${(size -= 0.5)}px`;
}

/** Shows `animation` at the simulated time `t`, in seconds. */
class Player {
  constructor(element, options) {
    // `selection` is the first and the last selected server. [0, -1] selects none.
    Object.assign(this, {
      element,
      options,
      t: 0,
      animation: null,
      drawings: [],
      queueScale: 0,
      selection: [0, -1],
      selectedNode: null,
    });
    this.allowsMotion = !matchMedia('(prefers-reduced-motion: reduce)').matches;

    element.classList.add('animation', 'lbsim');
    element.innerHTML = PLAYER_HTML;
    const names = [
      'sentence',
      'sides',
      'view',
      'key',
      'play',
      'clock',
      'choice',
      'line',
      'plot',
      'events',
      'hidden',
    ];
    this.parts = Object.fromEntries(names.map(name => [name, element.querySelector(`.${name}`)]));

    this.range = element.querySelector('input');
    this.range.oninput = () => this.seek(Number(this.range.value));
    this.parts.view.firstChild.onclick = () => this.options.onCrashNode(this.selectedNode);
    this.parts.play.onclick = () => this.play(!this.isPlaying);
    element.querySelectorAll('.step').forEach((button, index) => {
      button.onclick = () => this.step(index ? 1 : -1);
    });
    this.parts.choice.append(
      ...SPEEDS.map(speed => {
        const button = document.createElement('button');
        button.textContent = `${speed}×`;
        button.onclick = () => this.setSpeed(speed);
        return button;
      }),
    );

    this.setSpeed(1);
    this.play(this.allowsMotion);
    (options.keys ?? element).addEventListener('keydown', event => this.handleKey(event));
    new ResizeObserver(() => this.refreshTheme()).observe(element);
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () =>
      this.refreshTheme(),
    );
  }

  /**
   * Starts reading an animation, and resolves to it once its header has arrived.
   *
   * The animation replaces the previous one when its frames reach the current time. If that is
   * slow, one second of frames is enough. Its promise `shown` resolves then, and `complete`
   * resolves after the last frame.
   */
  async show(source) {
    const reader = new StreamReader(source);
    const animation = new AnimationData(JSON.parse(await reader.line()));
    if (this.element.dataset.colors) this.useColors(animation.sides);
    const deadline = performance.now() + 700;
    const framesPerSecond = Math.min(animation.frames, Math.ceil(1 / animation.step_s));
    animation.shown = new Promise((resolve, reject) => {
      const begin = () => resolve(animation === this.animation || this.activate(animation));
      animation.complete = animation.read(reader, framesLoaded => {
        if (animation === this.animation) this.requestDraw();
        else if (
          framesLoaded >= framesPerSecond &&
          (animation.end_s >= this.t || performance.now() > deadline)
        )
          begin();
      });
      animation.complete.then(begin, reject);
    });
    // The caller handles errors. The player shows the frames that have arrived.
    animation.shown.catch(() => {});
    animation.complete.then(
      () => this.finish(animation),
      () => this.requestDraw(),
    );
    return animation;
  }

  activate(animation) {
    this.animation = animation;
    this.parts.hidden.textContent = '';
    if (!animation.sides.some(side => side.frames[0].nodes[this.selectedNode]))
      this.selectedNode = null;
    this.showSides();
    this.showEvents();
    this.refreshTheme();
  }

  finish(animation) {
    if (!this.allowsMotion && !this.t) this.seek(animation.highlight_s);
    // Keep the scale so that successive animations are comparable, unless it is far too large.
    if (this.queueScale > 4 * animation.maxWaiting) this.queueScale = 0;
    this.requestDraw();
  }

  showSides() {
    const { sides } = this.parts;
    const { onPolicy } = this.options;
    this.parts.key.className = `key ${this.animation.sides[0].hue}`;
    this.element.classList.toggle('has-faults', this.animation.events.length > 0);
    this.element.classList.toggle('has-stuck', this.animation.canGetStuck);
    while (sides.children.length > this.animation.sides.length) sides.lastChild.remove();
    while (sides.children.length < this.animation.sides.length) {
      const index = sides.children.length;
      const side = sides.appendChild(document.createElement('section'));
      side.innerHTML = SIDE_HTML;
      side.querySelector('h2').onclick = () => this.options.onPolicy?.(index);
      this.enableSelection(side.querySelector('canvas'), index);
    }
    this.animation.sides.forEach(({ policy, hue, about, lacks_reports }, index) => {
      sides.children[index].className = `side ${hue}`;
      const heading = sides.children[index].querySelector('h2');
      if (!heading.querySelector('button') === Boolean(onPolicy)) {
        heading.replaceChildren(...(onPolicy ? [document.createElement('button')] : []));
      }
      const buttons = sides.children[index].querySelector('.nodes');
      const { length } = this.animation.sides[index].frames[0].nodes;
      // Buttons that stay keep the keyboard focus.
      while (buttons.children.length > length) buttons.lastChild.remove();
      while (buttons.children.length < length) {
        const node = buttons.children.length;
        const button = buttons.appendChild(document.createElement('button'));
        button.ariaLabel = button.title = `Show the view of load balancer ${node}`;
        button.onclick = () => this.selectNode(node === this.selectedNode ? null : node);
      }
      const title = heading.querySelector('button') ?? heading;
      title.replaceChildren(...withBreakPoints(policy));
      const [description, caveat] = sides.children[index].querySelector('p').children;
      description.textContent = about;
      caveat.textContent = lacks_reports ? 'Here, it gets no load reports.' : '';
    });
  }

  /** Creates the labels of the faults below the timeline. */
  showEvents() {
    const { onFault } = this.options;
    this.parts.events.replaceChildren(
      ...this.animation.events.slice(0, 50).map(event => {
        const label = document.createElement(onFault ? 'button' : 'span');
        label.textContent = `${capitalize(describeTargets(event))}: ${describeEffect(event)}${event.kind === 'restart' ? ' in turn' : ''}`;
        label.title = event.text;
        label.onclick = () => onFault?.(event);
        return label;
      }),
    );
  }

  /**
   * Moves each label to the start of its fault, in the highest lane that has room for both the
   * label and the fault. Labels beyond `MAX_LANES` share one more lane as short marks.
   *
   * Returns the lane of each label.
   */
  placeEvents() {
    const { events, duration_s } = this.animation;
    const { rem } = this.theme;
    const { clientWidth: width } = this.parts.plot;
    const x = time_s => width * Math.min(1, time_s / duration_s);
    const laneEnds = [];
    const lanes = [...this.parts.events.children].map((label, index) => {
      const event = events[index];
      const fittedLeft = () => Math.min(x(event.from_s), width - label.offsetWidth);
      label.className = '';
      const freeLane = laneEnds.findIndex(end => end <= fittedLeft());
      const lane = freeLane < 0 ? Math.min(MAX_LANES, laneEnds.length) : freeLane;
      label.classList.toggle('mark', lane === MAX_LANES);
      const left = fittedLeft();
      laneEnds[lane] = Math.max(left + label.offsetWidth + rem / 2, x(endOf(event, duration_s)));
      Object.assign(label.style, { left: `${left}px`, top: `${LANE_HEIGHT * lane}rem` });
      return lane;
    });
    this.parts.line.style.setProperty('--labels', `${LANE_HEIGHT * laneEnds.length}rem`);
    return lanes;
  }

  /** Shows the view of a load balancer, or of none if `node` is `null`. */
  selectNode(node) {
    this.selectedNode = node;
    this.seek(this.t);
    this.options.onNode?.(node);
  }

  /** Lets the user select a server by clicking, or several by dragging. */
  enableSelection(canvas, index) {
    let from = null;
    const pick = ({ offsetX, offsetY }) => {
      const to = this.drawings[index].serversAt(offsetX, offsetY);
      from ??= to;
      this.options.onServers(Math.min(from[0], to[0]), Math.max(from[1], to[1]));
    };
    canvas.onpointerdown = event => {
      if (!this.options.onServers) return;
      canvas.setPointerCapture(event.pointerId);
      pick(event);
    };
    canvas.onpointermove = event => {
      if (from) pick(event);
    };
    canvas.onpointerup = canvas.onpointercancel = () => {
      from = null;
    };
  }

  // ---- Playback ---------------------------------------------------------------------------------

  play(isPlaying) {
    if (isPlaying && this.animation && this.t >= this.animation.duration_s) this.t = 0;
    Object.assign(this, { isPlaying, previousTick: null, lastTextUpdate: null });
    const { play, hidden, sentence, sides } = this.parts;
    play.querySelector('path').setAttribute('d', isPlaying ? PAUSE_ICON : PLAY_ICON);
    play.setAttribute('aria-label', isPlaying ? 'Pause' : 'Play');
    if (!isPlaying && this.animation) {
      this.draw(performance.now());
      const fleets = [...sides.querySelectorAll('canvas')].map(canvas => canvas.ariaLabel);
      hidden.textContent = `At ${this.t.toFixed(1)} seconds. ${sentence.textContent || fleets.join(' ')}`;
    }
    this.requestDraw();
  }

  setSpeed(speed) {
    this.speed = speed;
    const buttons = [...this.parts.choice.children];
    buttons.forEach((button, index) =>
      button.setAttribute('aria-pressed', SPEEDS[index] === speed),
    );
    // The number of requests per dot depends on the speed.
    this.requestDraw();
  }

  seek(t) {
    this.t = clamp(0, t, this.animation?.duration_s ?? 0);
    this.lastTextUpdate = null;
    this.requestDraw();
  }

  step(frames) {
    this.play(false);
    this.seek((this.animation.frame(this.t) + 1 + frames) * this.animation.step_s);
  }

  handleKey(event) {
    const isTyping = event.target.closest(
      'input:not(.plot input), select, [contenteditable], dialog',
    );
    if (!this.animation || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    const action = {
      ' ': () => this.play(!this.isPlaying),
      ',': () => this.step(-1),
      '.': () => this.step(1),
      ArrowLeft: () => this.seek(this.t - 1),
      ArrowRight: () => this.seek(this.t + 1),
    }[event.key];
    if (!action || (event.key === ' ' && event.target.closest('button'))) return;
    event.preventDefault();
    action();
  }

  // ---- Rendering --------------------------------------------------------------------------------

  /** Draws at the next screen refresh, and keeps doing so while the animation plays. */
  requestDraw() {
    this.frameRequest ??= requestAnimationFrame(now => {
      this.frameRequest = null;
      if (!this.animation) return;
      if (this.isPlaying) {
        const elapsed_s = Math.min(0.1, (now - (this.previousTick ?? now)) / 1000) * this.speed;
        this.previousTick = now;
        if (this.t < this.animation.end_s)
          this.t = Math.min(this.animation.end_s, this.t + elapsed_s);
        if (this.t >= this.animation.duration_s) {
          if (this.options.loops) this.seek(0);
          else this.play(false);
        }
        this.requestDraw();
      }
      this.draw(now);
    });
  }

  /** Gives each side the color in `data-colors`, which its policy has in the figures of a report. */
  useColors(sides) {
    const colors = this.element.dataset.colors.split(' ');
    sides.forEach(({ policy, hue }, index) => {
      if (POLICY_HUES.has(policy)) return;
      const mix = (percent, other) => `color-mix(in srgb, ${colors[index]} ${percent}%, ${other})`;
      for (const [name, light, dark] of [
        [hue, colors[index], mix(65, 'white')],
        [`${hue}-text`, mix(65, 'black'), mix(40, 'white')],
        [`${hue}-pale`, mix(35, 'white'), mix(60, 'black')],
      ])
        this.element.style.setProperty(`--${name}`, `light-dark(${light}, ${dark})`);
    });
    this.refreshTheme();
  }

  /** Reads the current colors and font from the style sheet, and redraws. */
  refreshTheme() {
    const probe = this.element.appendChild(document.createElement('i'));
    const style = getComputedStyle(probe);
    this.theme = {
      font: style.fontFamily,
      rem: parseFloat(getComputedStyle(document.documentElement).fontSize),
    };
    for (const name of COLORS) {
      probe.style.color = `var(--${name})`;
      this.theme[name] = style.color;
    }
    probe.remove();
    this.lastTextUpdate = this.lanes = null;
    this.requestDraw();
  }

  draw(now) {
    const { animation, theme, parts, range } = this;
    const t = Math.min(this.t, animation.end_s);
    const i = animation.frame(t);
    // While playing, text changes only five times per second, so that it can be read. The number of
    // load balancers that know of a crash cannot wait, because the picture shows it too.
    const convergence = describeConvergence(animation, i);
    const updatesText =
      !this.isPlaying ||
      !this.lastTextUpdate ||
      now - this.lastTextUpdate > 200 ||
      convergence !== this.convergence;
    if (updatesText) {
      Object.assign(this, { lastTextUpdate: now, convergence });
      this.element.classList.toggle('has-view', this.selectedNode !== null);
      this.showSentence(describeMoment(animation, i) + convergence);
      this.options.onFrame?.(animation, i);
    }
    this.queueScale = Math.max(this.queueScale, animation.maxWaiting);
    if (
      updatesText ||
      animation.sides.some(side => side.servers <= MAX_SMOOTH_SERVERS) ||
      i !== this.drawnFrame
    ) {
      this.drawings = animation.sides.map((_, index) => this.drawSide(index, i, t, updatesText));
      this.drawnFrame = i;
    }
    if (updatesText) {
      this.showNotes(i);
      // These texts change during playback, which must not move the picture or the controls.
      [parts.sentence, parts.view, parts.key].forEach(shrinkToFit);
    }
    const progress =
      animation.framesLoaded < animation.frames
        ? `, ${Math.floor(animation.end_s)} s simulated`
        : '';
    setText(parts.clock, `${t.toFixed(2)} s of ${+animation.duration_s.toFixed(2)} s${progress}`);
    Object.assign(range, { max: animation.duration_s, step: animation.step_s, value: t });
    range.setAttribute('aria-valuetext', `${t.toFixed(1)} seconds`);
    this.lanes ??= this.placeEvents();
    const { offsetLeft: left, clientWidth: width } = parts.plot;
    const pen = new Pen(parts.line.querySelector('canvas'), theme);
    drawTimeline(pen, animation, t, left, left + width, this.lanes);
  }

  /** Draws one side. Returns what `drawFleet` does. */
  drawSide(index, i, t, updatesText) {
    const { animation, theme } = this;
    const side = animation.sides[index];
    const element = this.parts.sides.children[index];
    const canvas = element.querySelector('canvas');
    if (updatesText) {
      const { labels, values, errorRate } = describeMetrics(animation, index, i);
      labels.forEach((label, k) => setText(element.querySelectorAll('dt')[k], label));
      element.querySelectorAll('dd').forEach((cell, k) => setText(cell, values[k]));
      element.querySelector('.errors').classList.toggle('alarm', errorRate > 0);
      element.querySelector('.stuck').classList.toggle('alarm', side.stuck[i] > 0);
      canvas.setAttribute('aria-label', describeCanvas(animation, side, i, this.selectedNode));
    }
    const drawing = drawFleet(new Pen(canvas, theme), animation, index, i, {
      ...this,
      t,
      showsMessages: this.allowsMotion || !this.isPlaying,
    });
    if (updatesText) {
      element.querySelectorAll('.nodes button').forEach((button, node) => {
        const [left, top, width, height] = ['x', 'y', 'width', 'height'].map(
          name => `${drawing.boxes[node][name]}px`,
        );
        Object.assign(button.style, { left, top, width, height });
        button.ariaPressed = node === this.selectedNode;
      });
    }
    return drawing;
  }

  /** Shows the line about the selected load balancer, and the legend. */
  showNotes(i) {
    const { animation, selectedNode } = this;
    const { sides } = animation;
    const [crash, text] = this.parts.view.children;
    const partial = sides.find(side => side.nodes > side.frames[i].nodes.length),
      drawn =
        partial &&
        `${partial.frames[i].nodes.length} of ${formatCount(partial.nodes)} load balancers are drawn. `;
    setText(text, (drawn ?? '') + describeView(animation, i, selectedNode));
    setText(crash, selectedNode === null ? '' : `Crash ${nodeName(selectedNode)}`);
    crash.hidden = !this.options.onCrashNode || !sides[0].frames[i].nodes[selectedNode];
    crash.disabled = !sides[0].frames[i].nodes[selectedNode]?.isRunning;

    const perDot = requestsPerDot(animation, this.speed);
    const [{ perBlock }] = this.drawings;
    const hasFailures = sides.some(side => side.failed[animation.framesLoaded - 1]);
    const entries = [
      ['dot', `1 dot = ${pluralize(perDot, 'request')}`, true],
      ['square pale', 'in service', true],
      ['square', perBlock > 1 ? `1 block = ${formatCount(perBlock)} queued` : 'queued', true],
      ['square full', 'looks full', this.drawings.some(drawing => drawing.hasFullBars)],
      ['cross', 'failure', hasFailures || animation.hasMessages(FAILURE)],
      ['heart', 'heartbeat', animation.hasMessages(HEARTBEAT)],
      ['ring', 'health check', animation.hasMessages(HEALTH_CHECK)],
      ['diamond', 'gossip', animation.hasMessages(GOSSIP)],
      ['alert', 'crash report', animation.hasMessages(DOWN_REPORT)],
    ];
    const icon = name =>
      `<svg class="${name}" viewBox="-6 -6 12 12" aria-hidden="true"><path d="${SHAPES[name.split(' ')[0]]}"/></svg>`;
    const html = entries
      .map(([name, label, isShown]) => (isShown ? `<span>${icon(name)}${label}</span>` : ''))
      .join('');
    if (html !== this.keyHtml) this.parts.key.innerHTML = this.keyHtml = html;
  }

  /** Shows a sentence, with `{0}`, `{1}` and so on replaced by the names of the sides. */
  showSentence(text) {
    this.parts.sentence.replaceChildren(
      ...text.split(/\{(\d+)\}/).map((part, index) => {
        if (index % 2 === 0) return part;
        const name = document.createElement('b');
        Object.assign(name, {
          className: this.animation.sides[part].hue,
          textContent: this.animation.sides[part].policy,
        });
        return name;
      }),
    );
  }
}
