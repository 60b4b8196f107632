// Plays an animation of a simulation. It shows policies side by side on the same requests.
//
// The player needs only the files of this directory. The interactive page, HTML reports and the
// documentation all use it. Its scripts share one global scope, and can be loaded in any order.
//
// An animation has one side per policy. In all of these scripts, `index` is the number of a side,
// `i` of a frame and `k` of a server.
'use strict';

/** Above this number of servers, a side is drawn once per frame instead of at every screen refresh. */
const MAX_SMOOTH_SERVERS = 5000;
/** The height of a row of fault labels below the timeline in rem, and the most rows with full labels. */
const LANE_HEIGHT = 1.5;
const MAX_LANES = 8;
/** The smallest size in pixels to which a text shrinks in order to fit. */
const MIN_FONT_SIZE = 10;
/** The most faults that get a label. */
const MAX_LABELS = 50;
/** While the animation plays, its texts change only at this interval, so that they can be read. */
const TEXT_INTERVAL_MS = 200;
/** The longest wait for a new animation to reach the time of the previous one. */
const MAX_CATCH_UP_MS = 700;
/** After a longer gap between two screen refreshes, as in a hidden tab, playback does not skip ahead. */
const MAX_REFRESH_GAP_S = 0.1;
const SPEEDS = [0.1, 0.5, 1, 2, 10];
const PLAY_ICON = 'M4 2l10 6-10 6z';
const PAUSE_ICON = 'M3 2h4v12H3zM9 2h4v12H9z';
/** The names of the colors in `animation.css`, apart from those of the sides. */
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

/** The classes of the elements of `PLAYER_HTML` that the player changes. */
const PARTS = [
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

/** Returns DOM nodes for a name that may wrap after each underscore. */
function withBreakPoints(name) {
  return name.split(/(?<=_)/).flatMap(part => [part, document.createElement('wbr')]);
}

/** Sets the text of an element only if it differs, which avoids a needless layout. */
function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Removes children from the end of `parent`, or appends `create(position)`, until it has `count`. */
function setChildCount(parent, count, create) {
  while (parent.children.length > count) parent.lastChild.remove();
  while (parent.children.length < count) parent.append(create(parent.children.length));
}

/** Reduces the font size of an element with a fixed height until its text fits. */
function shrinkToFit(element) {
  element.style.fontSize = '';
  let size = parseFloat(getComputedStyle(element).fontSize);
  while (element.scrollHeight > element.clientHeight && size > MIN_FONT_SIZE) {
    size -= 0.5;
    element.style.fontSize = `${size}px`;
  }
}

/** Returns the HTML for an entry of the legend. `shape` is one of the `SHAPES`, and `style` a class. */
function formatKeyEntry(shape, label, style = '') {
  const path = `<path d="${SHAPES[shape]}"/>`;
  const icon = `<svg class="${shape} ${style}" viewBox="-6 -6 12 12" aria-hidden="true">${path}</svg>`;
  return `<span>${icon}${label}</span>`;
}

/** Shows `animation` at the simulated time `t`, in seconds. */
class Player {
  constructor(element, options) {
    this.element = element;
    this.options = options;
    this.t = 0;
    this.animation = null;
    /** What `drawFleet` has returned for each side. */
    this.drawings = [];
    /** The length of a queue that has the full height. */
    this.queueScale = 0;
    /** The first and the last selected server. `[0, -1]` selects none. */
    this.selection = [0, -1];
    this.selectedNode = null;
    /** Why the selected load balancer cannot be crashed, if there is a reason. */
    this.crashRefusal = null;
    this.allowsMotion = !matchMedia('(prefers-reduced-motion: reduce)').matches;

    element.classList.add('animation', 'lbsim');
    element.innerHTML = PLAYER_HTML;
    this.parts = Object.fromEntries(PARTS.map(name => [name, element.querySelector(`.${name}`)]));
    this.initControls();
    this.setSpeed(1);
    this.play(this.allowsMotion);

    new ResizeObserver(() => this.refreshTheme()).observe(element);
    const darkScheme = matchMedia('(prefers-color-scheme: dark)');
    darkScheme.addEventListener('change', () => this.refreshTheme());
  }

  initControls() {
    const { element, options, parts } = this;
    this.range = element.querySelector('input');
    this.range.oninput = () => this.seek(Number(this.range.value));
    parts.view.firstChild.onclick = () => options.onCrashNode(this.selectedNode);
    parts.play.onclick = () => this.play(!this.isPlaying);
    (options.keys ?? element).addEventListener('keydown', event => this.handleKey(event));

    const [previous, next] = element.querySelectorAll('.step');
    previous.onclick = () => this.step(-1);
    next.onclick = () => this.step(1);

    for (const speed of SPEEDS) {
      const button = parts.choice.appendChild(document.createElement('button'));
      button.textContent = `${speed}×`;
      button.onclick = () => this.setSpeed(speed);
    }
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

    const deadline = performance.now() + MAX_CATCH_UP_MS;
    const framesPerSecond = Math.min(animation.frames, Math.ceil(1 / animation.step_s));
    const isReady = () =>
      animation.framesLoaded >= framesPerSecond &&
      (animation.end_s >= this.t || performance.now() > deadline);

    animation.shown = new Promise((resolve, reject) => {
      const begin = () => {
        if (animation !== this.animation) this.activate(animation);
        resolve();
      };
      animation.complete = animation.read(reader, () => {
        if (animation === this.animation) this.requestDraw();
        else if (isReady()) begin();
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

  /** Gives each side of the animation a section. Existing sections stay, with their keyboard focus. */
  showSides() {
    const { animation, element, parts } = this;
    parts.key.className = `key ${animation.sides[0].hue}`;
    element.classList.toggle('has-faults', animation.events.length > 0);
    element.classList.toggle('has-stuck', animation.canGetStuck);

    setChildCount(parts.sides, animation.sides.length, index => this.createSection(index));
    animation.sides.forEach((side, index) => {
      const section = parts.sides.children[index];
      section.className = `side ${side.hue}`;
      this.showHeader(section, side);

      const nodeCount = side.frames[0].nodes.length;
      setChildCount(section.querySelector('.nodes'), nodeCount, node =>
        this.createNodeButton(node),
      );
    });
  }

  createSection(index) {
    const section = document.createElement('section');
    section.innerHTML = SIDE_HTML;
    section.querySelector('h2').onclick = () => this.options.onPolicy?.(index);
    this.enableSelection(section.querySelector('canvas'), index);
    return section;
  }

  /** Returns the invisible button that covers a load balancer on the canvas. */
  createNodeButton(node) {
    const button = document.createElement('button');
    button.ariaLabel = button.title = `Show the view of load balancer ${node}`;
    button.onclick = () => this.selectNode(node === this.selectedNode ? null : node);
    return button;
  }

  /** Shows the name and the description of a policy. The name is a button if it can be changed. */
  showHeader(section, { policy, about, lacks_reports }) {
    const heading = section.querySelector('h2');
    if (!this.options.onPolicy) heading.replaceChildren();
    else if (!heading.querySelector('button'))
      heading.replaceChildren(document.createElement('button'));
    const title = heading.querySelector('button') ?? heading;
    title.replaceChildren(...withBreakPoints(policy));

    const [description, caveat] = section.querySelector('p').children;
    description.textContent = about;
    caveat.textContent = lacks_reports ? 'Here, it gets no load reports.' : '';
  }

  /** Creates the labels of the faults below the timeline. */
  showEvents() {
    const { onFault } = this.options;
    const focused = [...this.parts.events.children].indexOf(document.activeElement);
    this.parts.events.replaceChildren();
    for (const event of this.animation.events.slice(0, MAX_LABELS)) {
      const label = document.createElement(onFault ? 'button' : 'span');
      const order = event.kind === 'restart' ? ' in turn' : '';
      const targets = describeSharedTargets(event, this.animation.sides);
      label.textContent = `${capitalize(targets)}: ${describeEffect(event)}${order}`;
      label.title = event.text;
      label.onclick = () => onFault?.(event);
      this.parts.events.append(label);
    }
    if (focused >= 0)
      (this.parts.events.children[focused] ?? this.range).focus({ preventScroll: true });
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
    const isTyping = event.target.closest('input:not(.plot input), select, textarea, dialog');
    if (!this.animation || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;

    const action = {
      ' ': () => this.play(!this.isPlaying),
      ',': () => this.step(-1),
      '.': () => this.step(1),
      ArrowLeft: () => this.seek(this.t - 1),
      ArrowRight: () => this.seek(this.t + 1),
    }[event.key];
    if (!action || (event.key === ' ' && event.target.closest('button, summary'))) return;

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
        this.advance(now);
        this.requestDraw();
      }
      this.draw(now);
    });
  }

  /** Moves the simulated time on to the screen refresh at `now`, as far as frames have arrived. */
  advance(now) {
    const { end_s, duration_s } = this.animation;
    const gap_s = Math.min(MAX_REFRESH_GAP_S, (now - (this.previousTick ?? now)) / 1000);
    this.previousTick = now;
    if (this.t < end_s) this.t = Math.min(end_s, this.t + gap_s * this.speed);

    if (this.t < duration_s) return;
    if (this.options.loops) this.seek(0);
    else this.play(false);
  }

  /** Gives each side the color in `data-colors`, which its policy has in the figures of a report. */
  useColors(sides) {
    const colors = this.element.dataset.colors.split(' ');
    sides.forEach(({ policy, hue }, index) => {
      if (POLICY_HUES.has(policy)) return;

      const mix = (percent, other) => `color-mix(in srgb, ${colors[index]} ${percent}%, ${other})`;
      const setColor = (name, light, dark) =>
        this.element.style.setProperty(`--${name}`, `light-dark(${light}, ${dark})`);
      setColor(hue, colors[index], mix(65, 'white'));
      setColor(`${hue}-text`, mix(65, 'black'), mix(40, 'white'));
      setColor(`${hue}-pale`, mix(35, 'white'), mix(60, 'black'));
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

    const sideColors = HUES.flatMap(hue => [hue, `${hue}-text`, `${hue}-pale`]);
    for (const name of [...COLORS, ...sideColors]) {
      probe.style.color = `var(--${name})`;
      this.theme[name] = style.color;
    }
    probe.remove();

    this.lastTextUpdate = this.lanes = null;
    this.requestDraw();
  }

  /** Draws the current moment. `now` is the time of the screen refresh, in milliseconds. */
  draw(now) {
    const { animation, parts } = this;
    const t = Math.min(this.t, animation.end_s);
    const i = animation.frame(t);

    // The number of load balancers that know of a crash cannot wait for the next update of the texts,
    // because the picture shows it too.
    const convergence = describeConvergence(animation, i);
    const updatesText =
      !this.isPlaying ||
      !this.lastTextUpdate ||
      now - this.lastTextUpdate > TEXT_INTERVAL_MS ||
      convergence !== this.convergence;
    if (updatesText) {
      Object.assign(this, { lastTextUpdate: now, convergence });
      this.element.classList.toggle('has-view', this.selectedNode !== null);
      this.showSentence(describeMoment(animation, i) + convergence);
      this.options.onFrame?.(animation, i);
      animation.sides.forEach((_, index) => this.showMetrics(index, i));
    }

    this.queueScale = Math.max(this.queueScale, animation.maxWaiting);
    const isSmooth = animation.servers <= MAX_SMOOTH_SERVERS;
    if (updatesText || isSmooth || i !== this.drawnFrame) {
      this.drawings = animation.sides.map((_, index) => this.drawSide(index, i, t));
      this.drawnFrame = i;
    }

    if (updatesText) {
      animation.sides.forEach((_, index) => this.placeNodeButtons(index));
      this.showView(i);
      this.showKey();
      // These texts change during playback, which must not move the picture or the controls.
      [parts.sentence, parts.view, parts.key].forEach(shrinkToFit);
    }
    this.showTime(t);
  }

  /** Shows the numbers below a side, and the text alternative of its canvas. */
  showMetrics(index, i) {
    const { animation, selectedNode } = this;
    const side = animation.sides[index];
    const section = this.parts.sides.children[index];
    const { labels, values, errorRate } = describeMetrics(animation, index, i);

    labels.forEach((label, metric) => setText(section.querySelectorAll('dt')[metric], label));
    section.querySelectorAll('dd').forEach((cell, metric) => setText(cell, values[metric]));
    section.querySelector('.errors').classList.toggle('alarm', errorRate > 0);
    section.querySelector('.stuck').classList.toggle('alarm', side.stuck[i] > 0);
    section.querySelector('canvas').ariaLabel = describeCanvas(animation, side, i, selectedNode);
  }

  /** Draws one side. Returns what `drawFleet` does. */
  drawSide(index, i, t) {
    const { speed, queueScale, selection, selectedNode } = this;
    const showsMessages = this.allowsMotion || !this.isPlaying;
    const moment = { t, speed, queueScale, selection, selectedNode, showsMessages };

    const canvas = this.parts.sides.children[index].querySelector('canvas');
    return drawFleet(new Pen(canvas, this.theme), this.animation, index, i, moment);
  }

  /** Moves the buttons of a side onto the load balancers that were drawn last. */
  placeNodeButtons(index) {
    const buttons = this.parts.sides.children[index].querySelectorAll('.nodes button');
    buttons.forEach((button, node) => {
      const { x, y, width, height } = this.drawings[index].boxes[node];
      Object.assign(button.style, {
        left: `${x}px`,
        top: `${y}px`,
        width: `${width}px`,
        height: `${height}px`,
      });
      button.ariaPressed = node === this.selectedNode;
    });
  }

  /** Shows the time `t` on the clock, on the slider and in the timeline. */
  showTime(t) {
    const { animation, parts, range } = this;
    const isLoading = animation.framesLoaded < animation.frames;
    const progress = isLoading ? `, ${Math.floor(animation.end_s)} s simulated` : '';
    setText(parts.clock, `${t.toFixed(2)} s of ${+animation.duration_s.toFixed(2)} s${progress}`);

    Object.assign(range, { max: animation.duration_s, step: animation.step_s, value: t });
    range.setAttribute('aria-valuetext', `${t.toFixed(1)} seconds`);

    this.lanes ??= this.placeEvents();
    const { offsetLeft: left, clientWidth: width } = parts.plot;
    const pen = new Pen(parts.line.querySelector('canvas'), this.theme);
    drawTimeline(pen, animation, t, left, left + width, this.lanes);
  }

  /** Shows the line about the selected load balancer, with the button that crashes it. */
  showView(i) {
    const { animation, selectedNode } = this;
    const [crash, text] = this.parts.view.children;
    setText(text, describeDrawnNodes(animation, i) + describeView(animation, i, selectedNode));

    const node = animation.sides[0].frames[i].nodes[selectedNode];
    setText(crash, selectedNode === null ? '' : `Crash ${nodeName(selectedNode)}`);
    crash.hidden = !this.options.onCrashNode || !node;
    crash.disabled = !node?.isRunning || Boolean(this.crashRefusal);
    crash.title = this.crashRefusal ?? '';
  }

  /** Shows the legend of the marks that the animation has. */
  showKey() {
    const { animation } = this;
    const perDot = requestsPerDot(animation, this.speed);
    const [{ perBlock }] = this.drawings;
    const queued = perBlock > 1 ? `1 block = ${formatCount(perBlock)} queued` : 'queued';
    const hasFullBars = this.drawings.some(drawing => drawing.hasFullBars);
    const hasFailures = animation.sides.some(side => side.failed[animation.framesLoaded - 1]);

    const entries = [
      formatKeyEntry('dot', `1 dot = ${pluralize(perDot, 'request')}`),
      formatKeyEntry('square', 'in service', 'pale'),
      formatKeyEntry('square', queued),
      hasFullBars && formatKeyEntry('square', 'looks full', 'full'),
      (hasFailures || animation.hasMessages(FAILURE)) && formatKeyEntry('cross', 'failure'),
      animation.hasMessages(HEARTBEAT) && formatKeyEntry('heart', 'heartbeat'),
      animation.hasMessages(HEALTH_CHECK) && formatKeyEntry('ring', 'health check'),
      animation.hasMessages(GOSSIP) && formatKeyEntry('diamond', 'gossip'),
      animation.hasMessages(DOWN_REPORT) && formatKeyEntry('alert', 'crash report'),
    ];
    const html = entries.filter(Boolean).join('');
    if (html !== this.keyHtml) this.parts.key.innerHTML = this.keyHtml = html;
  }

  /** Shows a sentence, with `{0}`, `{1}` and so on replaced by the names of the sides. */
  showSentence(text) {
    const createName = ({ hue, policy }) =>
      Object.assign(document.createElement('b'), { className: hue, textContent: policy });

    // Every second part is the number of a side.
    const parts = text.split(/\{(\d+)\}/);
    this.parts.sentence.replaceChildren(
      ...parts.map((part, position) =>
        position % 2 ? createName(this.animation.sides[part]) : part,
      ),
    );
  }
}
