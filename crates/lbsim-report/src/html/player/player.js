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
    const sideColors = HUES.flatMap(hue => [hue, `${hue}-text`, `${hue}-pale`]);
    for (const name of [...COLORS, ...sideColors]) {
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
    const partial = sides.find(side => side.nodes > side.frames[i].nodes.length);
    const drawn =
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
