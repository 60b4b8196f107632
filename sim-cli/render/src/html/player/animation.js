// Plays a film of lbsim: policies side by side on the same requests, or the fleets on their way from the front to the back.
// With `picture.js` and `film.css` it stands by itself: the page of `lbsim ui` and reports use it.
'use strict';

/** `{"er`: an error in place of a frame. */
const ERROR = 0x7265227b;
const SPEEDS = [0.1, 0.5, 1, 2, 10];
const PLAY = 'M4 2l10 6-10 6z', PAUSE = 'M3 2h4v12H3zM9 2h4v12H9z';
const COLOURS = ['page', 'ink', 'soft', 'line', 'faint',
  ...[...'abcde'].flatMap(hue => [hue, `${hue}-text`, `${hue}-pale`])];
const BODY = `
  <p class="sentence">Simulating …</p>
  <div class="sides"></div>
  <div class="transport">
    <button class="play"><svg viewBox="0 0 16 16" aria-hidden="true"><path/></svg></button>
    <button class="plain step" aria-label="One frame back" title="One frame back (,)">‹</button>
    <button class="plain step" aria-label="One frame on" title="One frame on (.)">›</button>
    <span class="clock"></span>
    <div class="choice" role="group" aria-label="Speed"></div>
    <span class="legend">p99 of the last second, failed requests, busy slots</span>
  </div>
  <div class="line">
    <canvas aria-hidden="true"></canvas>
    <div class="plot"><input type="range" min="0" aria-label="Moment of the run"><div class="events"></div></div>
  </div>
  <p class="hidden" aria-live="polite"></p>`;
const SIDE = `
  <header>
    <h2></h2><span class="key"><span><i></i>in service</span><span><i></i>waiting</span></span><p></p>
  </header>
  <canvas role="img"></canvas>
  <dl>
    <div class="main"><dt>Slowest 1 % (p99)</dt><dd></dd></div>
    <div class="main"><dt>Failed so far</dt><dd></dd></div>
    <div><dt>Open now</dt><dd></dd></div>
    <div><dt>Median</dt><dd></dd></div>
    <div><dt>Busy slots</dt><dd></dd></div>
  </dl>`;

/** Plays the film that `source` holds, a stream or bytes, in `element`; returns the player.
 *
 *  A page with controls gives functions as `options`: `onPolicy(side)`, `onServers(first, last)` and `onFault(event)`
 *  are called when one is clicked, `onFrame(film, frame)` when another moment is shown. `keys` is the element whose
 *  keys control the player, instead of `element`. */
function playFilm(element, source, options = {}) {
  const player = new Player(element, options);
  const fail = error => { player.parts.sentence.textContent = `No film: ${error.message}`; };
  player.show(source).then(film => film.complete).catch(fail);
  return player;
}

/** A film in base64 of gzip, as a stream. */
function unpacked(text) {
  const bytes = Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
  return new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
}

// ---- Film -------------------------------------------------------------------------------------------------------

/** Reads the next line, or the next `count` bytes, of a stream or of bytes; less at the end. */
class Reader {
  constructor(source) {
    this.stream = (source instanceof ReadableStream ? source : new Blob([source]).stream()).getReader();
    this.rest = new Uint8Array(0);
  }

  async more() {
    const { done, value } = await this.stream.read();
    if (done) return false;
    const joined = new Uint8Array(this.rest.length + value.length);
    joined.set(this.rest);
    joined.set(value, this.rest.length);
    this.rest = joined;
    return true;
  }

  take(count) {
    const taken = this.rest.slice(0, count);
    this.rest = this.rest.subarray(count);
    return taken;
  }

  async bytes(count) {
    while (this.rest.length < count && await this.more());
    return this.take(count);
  }

  async line() {
    while (!this.rest.includes(10) && await this.more());
    return new TextDecoder().decode(this.take(this.rest.indexOf(10) + 1 || this.rest.length));
  }

  /** The next frame of one side of a film; `null` if none follows. */
  async frame(servers) {
    const size = 24 + 5 * servers, bytes = await this.bytes(size);
    if (bytes.length === size && new DataView(bytes.buffer).getUint32(0, true) !== ERROR) return bytes;
    this.rest = new Uint8Array([...bytes, ...this.rest]);
    return null;
  }
}

/** What the header says, and for each side its frames; `reach` of them have arrived. */
class Film {
  constructor(header) {
    Object.assign(this, header);
    const columns = (...names) => names.map(name => [name, new Float64Array(this.frames)]);
    // A side has a fleet of its own, or all policies have the same.
    this.sides = header.sides.map(side => {
      const { servers, groups, zones, requests_per_s } = side.fleet ?? header, slots = new Uint16Array(servers);
      for (const { first, count, slots: each } of groups) slots.fill(each, first, first + count);
      return {
        ...side, name: side.fleet?.name ?? side.policy, servers, zones, requests_per_s, slots, frames: [],
        slots_most: slots.reduce((most, each) => Math.max(most, each), 1),
        ...Object.fromEntries(columns('p50', 'p99', 'failures', 'failed', 'in_flight', 'held', 'shares', 'busy', 'longest')),
      };
    });
    this.isChain = Boolean(header.sides[0].fleet);
    if (this.isChain) {
      this.events = header.sides.flatMap(({ fleet: { name, events } }, index) =>
        events.map(event => ({ ...event, fleet: name, fault: index ? null : event.fault })));
    }
    this.events.sort((one, other) => one.from_s - other.from_s);
    /** The sides whose settings the controls change; those of fleets behind are changed in the text. */
    this.free = this.isChain ? this.sides.slice(0, 1) : this.sides;
    this.reach = 0;
    /** Most requests that wait at one server, on any side. */
    this.waiting_most = 0;
    this.p99_least = Infinity;
    this.p99_most = 0;
  }

  /** Reads the frames, and the `results` of all sides. */
  async read(reader, onFrame) {
    for (let part = 0; part < this.frames * this.sides.length; part++) {
      const index = part % this.sides.length, side = this.sides[index], bytes = await reader.frame(side.servers);
      if (!bytes) break;
      this.add(side, new DataView(bytes.buffer));
      if (index === this.sides.length - 1) onFrame(++this.reach);
    }
    const end = JSON.parse(await reader.line() || '{"error": "its end is missing"}');
    if (end.error) throw new Error(end.error);
    this.results = this.sides.map(({ name }, index) => end.sides[index] ?? end.sides[0].fleets[name]);
  }

  add(side, view) {
    const i = this.reach, n = side.servers, before = i ? i - 1 : 0;
    [side.p50[i], side.p99[i]] = [view.getFloat32(0, true), view.getFloat32(4, true)];
    const [failed, ended, arrived, held] = [8, 12, 16, 20].map(at => view.getUint32(at, true));
    [side.failures[i], side.held[i]] = [failed, held];
    side.failed[i] = side.failed[before] + failed;
    side.in_flight[i] = side.in_flight[before] + arrived - ended;
    if (side.p99[i] < this.p99_least) this.p99_least = side.p99[i];
    if (side.p99[i] > this.p99_most) this.p99_most = side.p99[i];
    const open = new Uint16Array(n), sent = new Uint16Array(n), state = new Uint8Array(n);
    let slots = 0, busy = 0;
    for (let k = 0, at = 24; k < n; k++, at += 5) {
      [open[k], sent[k], state[k]] = [view.getUint16(at, true), view.getUint16(at + 2, true), view.getUint8(at + 4)];
      if (state[k] !== ABSENT) slots += side.slots[k];
      busy += Math.min(open[k], side.slots[k]);
      side.longest[i] = Math.max(side.longest[i], open[k] - side.slots[k]);
    }
    this.waiting_most = Math.max(this.waiting_most, side.longest[i]);
    side.shares[i] = busy / (slots || 1);
    const second = side.shares.subarray(Math.max(0, i + 1 - Math.round(1 / this.step_s)), i + 1);
    side.busy[i] = total(second) / second.length;
    side.frames.push({ open, sent, state });
  }

  /** The newest frame that has ended at `time_s`, of those that are there. */
  frame(time_s) {
    return between(0, Math.floor(time_s / this.step_s + 1e-6) - 1, this.reach - 1);
  }

  /** How far it is simulated. */
  get end_s() { return this.reach * this.step_s; }

  /** When the longest queues of the sides differ most, or that of one is longest; the end, which sums up, if nobody waits. */
  get widest_s() {
    const [first, ...others] = this.sides.map(side => side.longest);
    const gaps = first.map((count, i) => {
      const counts = [count, ...others.length ? others.map(other => other[i]) : [0]];
      return Math.max(...counts) - Math.min(...counts);
    });
    const most = Math.max(...gaps);
    return most ? (gaps.indexOf(most) + 1) * this.step_s : this.duration_s;
  }
}

// ---- Player -----------------------------------------------------------------------------------------------------

/** A long name that may go on in the next line behind an underscore. */
function breakable(name) {
  return name.split(/(?<=_)/).flatMap(part => [part, document.createElement('wbr')]);
}

/** Changes a text, if it is another one: the browser would lay out the page anew. */
function put(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Shows `film` at the moment `t` [s]. */
class Player {
  constructor(element, options) {
    // `chosen`: the first and the last of the servers that are marked; none.
    Object.assign(this, { element, options, t: 0, film: null, places: [], tallest: 0, chosen: [0, -1] });
    this.moves = !matchMedia('(prefers-reduced-motion: reduce)').matches;
    element.classList.add('film', 'lbsim');
    element.innerHTML = BODY;
    const names = ['sentence', 'sides', 'play', 'clock', 'choice', 'line', 'plot', 'events', 'hidden'];
    this.parts = Object.fromEntries(names.map(name => [name, element.querySelector(`.${name}`)]));
    this.range = element.querySelector('input');
    this.range.oninput = () => this.seek(Number(this.range.value));
    this.parts.play.onclick = () => this.play(!this.plays);
    element.querySelectorAll('.step').forEach((button, index) => { button.onclick = () => this.step(index ? 1 : -1); });
    this.parts.choice.append(...SPEEDS.map(speed => {
      const button = document.createElement('button');
      button.textContent = `${speed}×`;
      button.onclick = () => this.run(speed);
      return button;
    }));
    this.run(1);
    this.play(this.moves);
    (options.keys ?? element).addEventListener('keydown', event => this.press(event));
    new ResizeObserver(() => this.paint()).observe(element);
    matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => this.paint());
  }

  /** Reads a film; resolves when its header is there. The film is shown once it holds the moment shown, or a second if
   *  that takes long: `shown` resolves then, and `complete` when all of it is there. */
  async show(source) {
    const reader = new Reader(source), film = new Film(JSON.parse(await reader.line()));
    const late = performance.now() + 700, second = Math.min(film.frames, Math.ceil(1 / film.step_s));
    film.shown = new Promise((resolve, reject) => {
      const begin = () => resolve(film === this.film || this.begin(film));
      film.complete = film.read(reader, reach => {
        if (film === this.film) this.wake();
        else if (reach >= second && (film.end_s >= this.t || performance.now() > late)) begin();
      });
      film.complete.then(begin, reject);
    });
    // Whoever asked for the film handles errors; the player shows what there is.
    film.shown.catch(() => {});
    film.complete.then(() => this.end(film), () => this.wake());
    return film;
  }

  begin(film) {
    this.film = film;
    this.showSides();
    this.showEvents();
    this.paint();
  }

  end(film) {
    if (!this.moves && !this.t) this.seek(film.widest_s);
    // The scale stays while films are compared, unless it is far too large.
    if (this.tallest > 4 * film.waiting_most) this.tallest = 0;
    this.wake();
  }

  showSides() {
    const { sides } = this.parts, { onPolicy } = this.options;
    while (sides.children.length > this.film.sides.length) sides.lastChild.remove();
    while (sides.children.length < this.film.sides.length) {
      const index = sides.children.length, side = sides.appendChild(document.createElement('section'));
      side.className = `side ${hueOf(index)}`;
      side.innerHTML = SIDE;
      side.querySelector('h2').onclick = () => this.options.onPolicy?.(index);
      this.choose(side.querySelector('canvas'), index);
    }
    this.film.sides.forEach(({ name, policy, about }, index) => {
      const heading = sides.children[index].querySelector('h2'), isFree = onPolicy && this.film.free[index];
      if (!heading.querySelector('button') === Boolean(isFree)) {
        heading.replaceChildren(...isFree ? [document.createElement('button')] : []);
      }
      const title = heading.querySelector('button') ?? heading;
      title.replaceChildren(...breakable(name));
      sides.children[index].querySelector('p').textContent = name === policy ? about : `${policy}: ${about}`;
    });
  }

  /** Faults as bands, in up to three lanes. */
  showEvents() {
    const { events, duration_s } = this.film, { onFault } = this.options, lanes = [];
    this.parts.events.replaceChildren(...events.slice(0, 50).map(event => {
      const label = document.createElement(onFault && event.fault !== null ? 'button' : 'span');
      const free = lanes.findIndex(end_s => end_s <= event.from_s), lane = free < 0 ? Math.min(2, lanes.length) : free;
      const end_s = lanes[lane] = event.to_s ?? duration_s;
      label.textContent = `${capital(effect(event))}${event.kind === 'restart' ? ' in turn' : ''}: ${targets(event)}`;
      label.title = event.text;
      label.style.left = `${100 * event.from_s / duration_s}%`;
      label.style.width = `${100 * (Math.min(end_s, duration_s) - event.from_s) / duration_s}%`;
      label.style.marginTop = `${1.35 * lane}rem`;
      label.onclick = () => onFault?.(event);
      return label;
    }));
    this.lanes = lanes.length;
  }

  /** A click chooses a server, dragging several. */
  choose(canvas, index) {
    let from = null;
    const pick = ({ offsetX, offsetY }) => {
      const to = this.places[index](offsetX, offsetY);
      from ??= to;
      this.options.onServers(Math.min(from[0], to[0]), Math.max(from[1], to[1]));
    };
    canvas.onpointerdown = event => {
      if (!this.options.onServers || !this.film.free[index]) return;
      canvas.setPointerCapture(event.pointerId);
      pick(event);
    };
    canvas.onpointermove = event => { if (from) pick(event); };
    canvas.onpointerup = canvas.onpointercancel = () => { from = null; };
  }

  // ---- Time

  play(plays) {
    if (plays && this.film && this.t >= this.film.duration_s) this.t = 0;
    Object.assign(this, { plays, before: null });
    const { play, hidden, sentence } = this.parts;
    play.querySelector('path').setAttribute('d', plays ? PAUSE : PLAY);
    play.setAttribute('aria-label', plays ? 'Pause' : 'Play');
    if (!plays && this.film) {
      this.draw(performance.now());
      hidden.textContent = `At ${this.t.toFixed(1)} seconds. ${sentence.textContent}`;
    }
    this.wake();
  }

  run(speed) {
    this.speed = speed;
    const buttons = [...this.parts.choice.children];
    buttons.forEach((button, index) => button.setAttribute('aria-pressed', SPEEDS[index] === speed));
  }

  seek(t) {
    this.t = between(0, t, this.film?.duration_s ?? 0);
    this.said = null;
    this.wake();
  }

  step(frames) {
    this.play(false);
    this.seek((this.film.frame(this.t) + 1 + frames) * this.film.step_s);
  }

  press(event) {
    const types = event.target.closest('input:not(.plot input), select, [contenteditable], dialog');
    if (!this.film || types || event.ctrlKey || event.metaKey || event.altKey) return;
    const act = {
      ' ': () => this.play(!this.plays), ',': () => this.step(-1), '.': () => this.step(1),
      ArrowLeft: () => this.seek(this.t - 1), ArrowRight: () => this.seek(this.t + 1),
    }[event.key];
    if (!act || event.key === ' ' && event.target.closest('button')) return;
    event.preventDefault();
    act();
  }

  // ---- Screen

  /** Draws with the next picture of the screen, and goes on while it plays. */
  wake() {
    this.waits ??= requestAnimationFrame(now => {
      this.waits = null;
      if (!this.film) return;
      if (this.plays) {
        const passed_s = Math.min(.1, (now - (this.before ?? now)) / 1000) * this.speed;
        this.before = now;
        if (this.t < this.film.end_s) this.t = Math.min(this.film.end_s, this.t + passed_s);
        if (this.t >= this.film.duration_s) this.play(false);
        this.wake();
      }
      this.draw(now);
    });
  }

  /** Draws anew in the colours and sizes that hold now. */
  paint() {
    const probe = this.element.appendChild(document.createElement('i')), style = getComputedStyle(probe);
    this.ink = { font: style.fontFamily, rem: parseFloat(getComputedStyle(document.documentElement).fontSize) };
    for (const name of COLOURS) {
      probe.style.color = `var(--${name})`;
      this.ink[name] = style.color;
    }
    probe.remove();
    this.said = null;
    this.wake();
  }

  draw(now) {
    const { film, ink, parts, range } = this, t = Math.min(this.t, film.end_s), i = film.frame(t);
    const speaks = !this.plays || !this.said || now - this.said > 200; // Slow enough to be read.
    if (speaks) {
      this.said = now;
      this.say(sentence(film, i));
      this.options.onFrame?.(film, i);
    }
    this.tallest = Math.max(this.tallest, film.waiting_most);
    // Large fleets change with each frame of the film, small ones with each picture of the screen.
    if (speaks || film.sides.some(side => side.servers < MANY) || i !== this.drawn) {
      this.places = film.sides.map((_, index) => this.drawSide(index, i, t, speaks));
      this.drawn = i;
    }
    const rest = film.reach < film.frames ? `, ${Math.floor(film.end_s)} s simulated` : '';
    put(parts.clock, `${t.toFixed(2)} s of ${+film.duration_s.toFixed(2)} s${rest}`);
    Object.assign(range, { max: film.duration_s, step: film.step_s, value: t });
    range.setAttribute('aria-valuetext', `${t.toFixed(1)} seconds`);
    const { offsetLeft: left, clientWidth: width } = parts.plot;
    const pen = new Pen(parts.line.querySelector('canvas'), ink);
    drawRun(pen, film, t, left, left + width, ink.rem * (.6 + 1.35 * this.lanes));
  }

  /** Returns which servers are at a place of the picture. */
  drawSide(index, i, t, speaks) {
    const { film, ink } = this, side = film.sides[index];
    const element = this.parts.sides.children[index], canvas = element.querySelector('canvas');
    if (speaks) {
      const [p99, p50] = [side.p99[i], side.p50[i]].map(ms => latency(side, ms));
      const counts = [side.failed[i], side.in_flight[i]].map(number);
      const figures = [p99, ...counts, p50, `${Math.round(side.busy[i] * 100)} %`];
      element.querySelectorAll('dd').forEach((figure, k) => put(figure, figures[k]));
      canvas.setAttribute('aria-label', describe(film, side, i));
    }
    const pen = new Pen(canvas, ink), picture = side.servers < MANY ? drawColumns : drawFleet;
    const chosen = film.free[index] ? this.chosen : [0, -1];
    const places = picture(pen, film, index, i, { ...this, t, chosen });
    const held = `${number(side.held[i])} wait at load balancers`;
    if (side.held[i]) pen.write(held, pen.width, ink.rem, { align: 'right', colour: 'ink' });
    return places;
  }

  /** Shows a sentence; {0}, {1} and so on become the names of the sides. */
  say(text) {
    this.parts.sentence.replaceChildren(...text.split(/\{(\d)\}/).map((part, index) => {
      if (index % 2 === 0) return part;
      const name = document.createElement('b');
      Object.assign(name, { className: hueOf(part), textContent: this.film.sides[part].name });
      return name;
    }));
  }
}
