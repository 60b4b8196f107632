// What a moment of a film looks like, in words and pictures.
'use strict';

/** What a fault makes of its targets: "Server 7 is ...". */
const EFFECTS = {
  crash: 'down', slow: 'slow', fail_fast: 'answering with errors', flap: 'up and down', capacity: 'on other slots',
  add: 'added', drain: 'draining', remove: 'removed', restart: 'restarting', heartbeat_loss: 'losing heartbeats',
  heartbeat_delay: 'late with heartbeats', lie: 'reporting a false load',
  inconsistent: 'reporting impossible values',
  node_crash: 'down', node_leave: 'gone', node_join: 'new', partition: 'cut off', reconnect: 'closed',
  bad_requests: 'refusing bad requests',
};
/** States of a server besides 0, serving, and 1, down. */
const HANGING = 2, ABSENT = 3;
/** From so many servers on, a picture shows the fleet as a whole. */
const MANY = 101;

// ---- Words ------------------------------------------------------------------------------------------------------

const total = numbers => numbers.reduce((sum, value) => sum + value, 0);
const number = value => Math.round(value).toLocaleString('en');
function duration(ms) {
  if (Number.isNaN(ms)) return '–';
  return ms < 1000 ? `${+ms.toFixed(ms < 10 ? 1 : 0)} ms` : `${+(ms / 1000).toFixed(1)} s`;
}
const latency = ({ timeout_ms }, ms) => timeout_ms && ms >= timeout_ms ? `over ${duration(timeout_ms)}` : duration(ms);

/** The colour of a side. */
const hueOf = index => 'abcde'[index % 5];
const capital = text => text[0].toUpperCase() + text.slice(1);
const countOf = ids => total(ids.map(([first, last]) => last + 1 - first));
const listOf = ids => ids.flatMap(([first, last]) => Array.from({ length: last + 1 - first }, (_, k) => first + k));
/** `server 3`, `servers 3 to 5`, `servers 1, 4 and 7`, `12 servers`, `server 3 of database`, `server 3 of 40`. */
function targets({ kind, of, ids, fleet, among }) {
  const noun = of === 'nodes' ? 'load balancer' : 'server', [[first, last] = []] = ids;
  const whose = (among ? ` of ${number(among)}` : '') + (fleet ? ` ${among ? 'in' : 'of'} ${fleet}` : '');
  if (kind === 'reconnect') return `all connections${whose}`;
  if (countOf(ids) === 1) return `${noun} ${first}${whose}`;
  if (ids.length === 1 && countOf(ids) > 2) return `${noun}s ${first} to ${last}${whose}`;
  if (countOf(ids) > 5) return `${number(countOf(ids))} ${noun}s${whose}`;
  const all = listOf(ids);
  return `${noun}s ${all.slice(0, -1).join(', ')} and ${all.at(-1)}${whose}`;
}
/** Servers in a frame, without those that may be added. */
const present = ({ state }) => state.filter(each => each !== ABSENT).length;
/** A fault with those that it hits in a frame: servers restart in turn. */
function inFrame(event, { frames }, i) {
  if (event.kind !== 'restart') return event;
  const ids = [];
  for (const k of listOf(event.ids).filter(k => frames[i].state[k])) {
    if (ids.at(-1)?.[1] === k - 1) ids.at(-1)[1] = k;
    else ids.push([k, k]);
  }
  return { ...event, ids, among: present(frames[i]) };
}
function effect({ kind, silent, factor }) {
  if (kind === 'slow' && factor) return `${+factor.toPrecision(3)} times slower`;
  return silent && kind === 'crash' ? 'hanging' : EFFECTS[kind] ?? kind.replaceAll('_', ' ');
}
/** Whether requests wait for answers that never come. */
const hides = event => event.silent || event.kind === 'partition';
/** Whether a fault is in the fleet of a side. */
const hits = (event, { fleet }) => event.fleet === fleet?.name;
const isOn = (event, time_s) => event.from_s <= time_s && time_s < (event.to_s ?? Infinity);

/** A value of each side, but for those without one. */
const each = (what, values) =>
  `${what}: ${values.flatMap((value, side) => value === null ? [] : `{${side}} ${value}`).join(', ')}.`;

/** How the requests ended, as `lbsim run` counts them; how long they took, if none failed. */
function outcome({ results, warmup_s, events, isChain }) {
  const values = (...names) => results.map(({ metrics }) => names.map(name => metrics[name].mean));
  const counts = values('arrived', 'ok', 'in_flight'), late = warmup_s ? ' after the warm-up' : '';
  if (isChain) return each(`Answered${late}`, counts.map(([arrived, ok]) => `${number(ok)} of ${number(arrived)}`));
  const requests = `${number(Math.max(...counts.map(([arrived]) => arrived)))} requests${late}`;
  if (!events.some(hides) && counts.every(([arrived, ok, open]) => arrived === ok + open)) {
    const latencies = values('latency_ms_mean', 'latency_ms_p99');
    const texts = latencies.map(each => each.map(ms => duration(ms ?? NaN)).join(' and '));
    return each(`None of ${requests} failed. Average and p99 latency`, texts);
  }
  return each(`Failed of ${requests}`, counts.map(
    ([arrived, ok, open]) => number(arrived - ok - open) + (open ? ` and ${number(open)} unfinished` : ''),
  ));
}

/** The newest fault, and what the sides make of it. {0} and {1} stand for their names. */
function sentence(film, i) {
  const { sides } = film, time_s = (i + 1) * film.step_s;
  if (i === film.frames - 1 && film.results) return outcome(film);
  const slowest = each('p99 latency', sides.map(side => latency(side, side.p99[i])));
  const newest = film.events.findLast(event => event.from_s <= time_s);
  const whose = sides.length > 1 && !film.isChain ? ' for each policy' : '';
  const rate = film.requests_per_s ? `${number(film.requests_per_s)} requests/s${whose}. ` : '';
  if (!newest) return rate + slowest;
  const event = inFrame(newest, sides.find(side => hits(newest, side)), i), isNobody = event.among && !event.ids.length;
  const whom = isNobody ? 'no server' : targets(event), are = isNobody || countOf(event.ids) === 1 ? 'is' : 'are';
  const what = `${capital(whom)} ${are} ${isOn(event, time_s) ? effect(event) : 'back to normal'}.`;
  const there = column => total(event.ids.map(([first, last]) => total(column.subarray(first, last + 1))));
  if (event.of === 'servers') {
    const open = sides.map(side => hits(event, side) ? there(side.frames[i].open) : null);
    const slots = there(sides.find(side => hits(event, side)).slots);
    if (Math.max(...open) > 2 * slots) {
      return `${what} ${each('Open requests there', open.map(count => count === null ? null : number(count)))}`;
    }
  }
  const before = film.frame(event.from_s), failed = sides.map(side => side.failed[i] - side.failed[before]);
  if (hides(event)) {
    const more = sides.map(({ in_flight }) => number(Math.max(0, in_flight[i] - in_flight[before])));
    return `${what} ${each('Since then', failed.map((count, k) => `${number(count)} failed and ${more[k]} more open`))}`;
  }
  return `${what} ${Math.max(...failed) ? each('Failed since then', failed.map(number)) : slowest}`;
}

function describe(film, { name, fleet, frames }, i) {
  const { open } = frames[i], most = open.reduce((most, count) => Math.max(most, count), 0);
  return `Open requests of each server ${fleet ? 'of' : 'under'} ${name}. Server ${open.indexOf(most)} has most: ${most}.`;
}

// ---- Pictures ---------------------------------------------------------------------------------------------------

const between = (least, value, most) => Math.max(least, Math.min(most, value));
/** The next of 1, 2, 5, 10, 20 ... */
function round(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return [1, 2, 5, 10].find(digit => digit * power >= value) * power;
}

/** A cleared canvas to draw on; lengths are CSS pixels. */
class Pen {
  constructor(canvas, ink, { width = canvas.clientWidth, height = canvas.clientHeight, ratio = devicePixelRatio || 1 } = {}) {
    const [across, down] = [width, height].map(length => Math.round(length * ratio));
    if (canvas.width !== across || canvas.height !== down) Object.assign(canvas, { width: across, height: down });
    Object.assign(this, { width, height, ink, context: canvas.getContext('2d') });
    this.context.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.context.clearRect(0, 0, width, height);
  }

  take({ size = .86, weight = 400, font = this.ink.font }) {
    this.context.font = `${weight} ${size * this.ink.rem}px ${font}`;
  }

  /** The lines of a text that is at most so wide. */
  wrapped(text, width, style) {
    this.take(style);
    return text.split('\n').flatMap(line => line.split(/(?<=\S) (?=\S)/).reduce((lines, word) => {
      const longer = `${lines.at(-1)} ${word}`;
      return lines.length && this.context.measureText(longer).width <= width ? lines.with(-1, longer) : [...lines, word];
    }, []));
  }

  write(text, x, y, { align = 'left', colour = 'soft', halo = 0, ...style } = {}) {
    this.take(style);
    this.context.textAlign = align;
    const half = align === 'center' ? this.context.measureText(text).width / 2 : 0;
    if (half) x = between(half, x, this.width - half); // Whole texts, also at the edge.
    Object.assign(this.context, { strokeStyle: this.ink.page, lineWidth: halo, lineJoin: 'round' });
    if (halo) this.context.strokeText(text, x, y);
    this.context.fillStyle = this.ink[colour];
    this.context.fillText(text, x, y);
  }

  fill(colour, path, alpha = 1) {
    this.context.globalAlpha = alpha;
    this.context.fillStyle = this.ink[colour];
    this.context.fill(path);
    this.context.globalAlpha = 1;
  }

  bar(colour, x, y, width, height) {
    this.context.fillStyle = this.ink[colour];
    this.context.fillRect(x, y, width, height);
  }

  outline(colour, path) {
    this.context.strokeStyle = this.ink[colour];
    this.context.lineWidth = 1;
    this.context.stroke(path);
  }
}

/** How squares for `count` requests fit into `room`: rows get lower, and in the end a square stands for several. */
function pile(count, across, size, room) {
  const each = round(count / across * 3 / room), rows = Math.ceil(count / each / across) || 1;
  const high = Math.min(size < 7 ? size * 1.9 : size, room / rows);
  return { each, high, height: rows * high };
}

/** A column a server and a square a request: slots at the foot, above them requests that wait. Returns which servers
 *  are at a place. */
function drawColumns(pen, film, index, i, { t, speed, tallest, moves, chosen }) {
  const { width, height, ink: { rem } } = pen, side = film.sides[index], hue = hueOf(index);
  const { open, state } = side.frames[i], pitch = width / side.servers;
  let across = between(1, Math.floor(pitch / 4.6), Math.min(8, side.slots_most));
  while (side.slots_most % across) across--; // Full rows of slots.
  const size = Math.min(pitch * .86 / across, 30), gap = size > 7 ? 1.5 : size > 4 ? 1 : .5;
  const foot = height - rem * 2.5, slots = pile(side.slots_most, across, size, foot * .35);
  const line = foot - slots.height - Math.max(3, size * .4), waiting = pile(tallest, across, size, line - rem * 2.6);
  const left = k => k * pitch + (pitch - size * across) / 2;
  const free = new Path2D(), serving = new Path2D(), queued = new Path2D(), stuck = new Path2D();
  const squares = (path, k, from, to, base, high) => {
    for (let n = from; n < to; n++) {
      const x = left(k) + n % across * size, y = base - (Math.floor(n / across) + 1) * high;
      path.rect(x + gap / 2, y + gap / 2, size - gap, high - gap);
    }
  };
  const tops = Array.from(open, (count, k) => {
    const served = Math.ceil(Math.min(count, side.slots[k]) / slots.each);
    const waits = Math.ceil(Math.max(0, count - side.slots[k]) / waiting.each);
    squares(state[k] === HANGING ? stuck : serving, k, 0, served, foot, slots.high);
    if (state[k] !== ABSENT) squares(free, k, served, Math.ceil(side.slots[k] / slots.each), foot, slots.high);
    squares(state[k] === HANGING ? stuck : queued, k, 0, waits, line, waiting.high);
    return waits ? line - Math.ceil(waits / across) * waiting.high : foot - slots.height;
  });
  pen.fill('faint', free);
  pen.fill(`${hue}-pale`, serving);
  pen.fill(hue, queued);
  pen.outline(hue, stuck);
  const fall = { t, speed, tops, left, wide: size * across };
  if (moves) pen.fill(`${hue}-text`, rain(film, side, i, fall), .55);
  if (waiting.each > 1 && side.longest[i]) pen.write(`A square: ${waiting.each} waiting`, 0, rem, { halo: 8 });
  const style = { align: 'center', colour: `${hue}-text`, size: pitch > 34 ? 1.15 : .8, weight: 650, halo: 4 };
  let end = 0; // of the last number
  open.forEach((count, k) => {
    const x = (k + .5) * pitch;
    if (count <= side.slots[k] + Math.max(8, tallest * .1) || x < end) return;
    pen.write(number(count), x, tops[k] - rem * .4, style);
    end = x + rem * 1.8;
  });
  drawNames(pen, film, side, i, t, pitch, foot);
  const names = new Path2D(), held = (chosen[1] + 1 - chosen[0]) * pitch, wide = Math.max(held - 2, rem);
  const start = between(1, chosen[0] * pitch + (held - wide) / 2, width - wide - 1);
  if (held) names.roundRect(start, foot + 4, wide, rem * 1.05, 3);
  pen.outline('soft', names);
  return x => Array(2).fill(between(0, Math.floor(x / pitch), side.servers - 1));
}

/** A number from 0 to 1 that looks random, and is the same for the same `n`. */
const scattered = n => Math.abs(Math.sin(n * 12.9898) * 43758.5453) % 1;

/** Requests on their way. They land when they are counted, so that both sides show the same ones side by side. */
function rain(film, { frames, requests_per_s }, i, { t, speed, tops, left, wide }) {
  const fall_s = .24 * speed, size = between(1.6, wide * .08, 3.2), drops = new Path2D();
  // More than 400 at a time are no longer seen as drops.
  const every = Math.ceil(requests_per_s * fall_s / 400) || 1;
  for (let frame = i; frame < Math.min(film.reach, i + 3 + fall_s / film.step_s); frame++) {
    const { sent } = frames[frame];
    for (let k = 0, nth = 0; k < sent.length; k++) {
      for (let n = 0; n < sent[k]; n++, nth++) {
        const lands_s = (frame + scattered(nth)) * film.step_s, way = 1 - (lands_s - t) / fall_s;
        if (nth % every || way <= 0 || way >= 1) continue;
        const x = left(k) + (frame * .618 + n * .37 + k * .21) % 1 * (wide - size);
        drops.rect(x, way * way * (tops[k] - 4), size, size * 2.2);
      }
    }
  }
  return drops;
}

/** Numbers and zones of the servers, and what faults make of them. */
function drawNames(pen, { events }, side, i, t, pitch, foot) {
  const { width, ink: { rem } } = pen;
  pen.bar('line', 0, foot + 1, width, 1);
  const size = pitch < 22 ? .68 : .86, every = round(rem * 1.5 * size / pitch);
  for (let k = 0; k < side.servers; k += every) {
    pen.write(k, (k + .5) * pitch, foot + rem * 1.1, { align: 'center', size });
  }
  for (const { name, first } of side.zones) {
    pen.bar('line', first * pitch, foot, 1, rem * 2.4);
    pen.write(name, first * pitch + 4, foot + rem * 2.15, { size: .8 });
  }
  const happens = events.filter(event => event.of === 'servers' && hits(event, side) && isOn(event, t));
  const labels = happens.map(event => inFrame(event, side, i)).filter(({ ids }) => ids.length).map(event => {
    for (const [first, last] of event.ids) pen.bar('ink', first * pitch + 1, foot + 1, (last + 1 - first) * pitch - 2, 2);
    return [(event.ids[0][0] + event.ids.at(-1)[1] + 1) / 2 * pitch, effect(event)];
  });
  let end = 0; // of the last text, about
  for (const [middle, text] of labels.sort(([one], [other]) => one - other)) {
    const half = text.length * rem * .24;
    if (middle - half < end && end) continue;
    pen.write(text, middle, foot + rem * 2.15, { align: 'center', colour: 'ink', size: .8, weight: 600 });
    end = Math.max(middle, half) + half;
  }
}

/** The whole fleet: servers from the busiest to the idlest, then each in its place. Returns which are at a place. */
function drawFleet(pen, film, index, i, { tallest, chosen }) {
  const { height, ink: { rem } } = pen, start = Math.round(height * .28 + rem * 3.9);
  drawProfile(pen, film, index, i, rem * 2.4, start - rem * 1.9, film.sides[index].slots_most + tallest);
  return drawTiles(pen, film, index, i, start, height - start, chosen);
}

function drawProfile(pen, film, index, i, top, foot, most) {
  const { width, ink: { rem } } = pen, hue = hueOf(index), { slots_most, frames } = film.sides[index];
  const { open, state } = frames[i];
  const sorted = open.slice().sort().reverse(), n = sorted.length, y = count => foot - (foot - top) * count / most;
  for (const [colour, limit] of [[hue, most], [`${hue}-pale`, slots_most]]) {
    const path = new Path2D();
    path.moveTo(0, foot);
    for (let x = 0; x <= width; x++) {
      path.lineTo(x, y(Math.min(limit, sorted[Math.min(n - 1, Math.floor(x / width * n))])));
    }
    path.lineTo(width, foot);
    pen.fill(colour, path);
  }
  pen.write('Open requests of each server, busiest first', 0, rem * .9);
  pen.write(`${number(sorted[0])} at the busiest`, 0, y(sorted[0]) - rem * .35, { colour: `${hue}-text` });
  const idle = open.reduce((sum, count, k) => sum + (count + state[k] === 0), 0);
  if (idle > n / 50) pen.write(`${number(idle)} idle`, width, foot - rem * .45, { align: 'right' });
}

/** In large fleets a tile is several servers, and shows the busiest: one hot server must not vanish. */
function drawTiles(pen, film, index, i, top, height, chosen) {
  const { width, ink: { rem } } = pen, { frames, servers: n, slots } = film.sides[index], { open, state } = frames[i];
  const each = round(n * 25 / (width * height)), tiles = Math.ceil(n / each);
  // Rows of tens, so that a server is found by its number.
  let across = Math.ceil(Math.sqrt(tiles * width / height / 1.6) / 10) * 10;
  while (Math.ceil(tiles / across) * width / across * .6 > height) across += 10;
  const rows = Math.ceil(tiles / across), wide = width / across, high = Math.min(wide * 1.7, height / rows);
  const gap = wide > 9 ? 1.5 : .5, shades = Array.from({ length: 10 }, () => new Path2D());
  const down = new Path2D(), framed = new Path2D();
  for (let tile = 0; tile < tiles; tile++) {
    const x = tile % across * wide, y = top + Math.floor(tile / across) * high, end = Math.min(n, (tile + 1) * each);
    let shade = 0, out = 0;
    for (let k = tile * each; k < end; k++) {
      const load = open[k] / slots[k]; // Four shades up to 1, five more up to 5 times the slots.
      shade = Math.max(shade, Math.ceil(load <= 1 ? load * 4 : Math.min(9, 4 + load)));
      if (state[k]) out++;
    }
    if (tile * each <= chosen[1] && end > chosen[0]) framed.rect(x, y, wide - gap, high - gap);
    if (out * 2 > each) down.rect(x + 1, y + 1, wide - gap - 1, high - gap - 1);
    else shades[shade].rect(x, y, wide - gap, high - gap);
  }
  shades.forEach((path, shade) => shade ? pen.fill(hueOf(index), path, .1 + shade * .1) : pen.fill('faint', path));
  pen.outline(hueOf(index), down);
  pen.outline('ink', framed);
  pen.write(each > 1 ? `Each tile: the busiest of ${each} servers` : 'Each server in its place', 0, top - rem * .5);
  return (x, y) => {
    const row = between(0, Math.floor((y - top) / high), rows - 1);
    const column = between(0, Math.floor(x / wide), across - 1);
    const first = Math.min(n - 1, (row * across + column) * each);
    return [first, Math.min(n, first + each) - 1];
  };
}

/** The whole run between `left` and `right`: p99, failures and busy slots. What is to come is pale. */
function drawRun(pen, film, t, left, right, top) {
  const { context, height, ink: { rem } } = pen, busy_foot = height - rem * 1.7, busy_height = rem * 1.9;
  const rows = 7 * Math.max(2, film.sides.length), foot = busy_foot - busy_height - rem * 2 + 14 - rows;
  const now = film.frame(t);
  const x = time_s => left + (right - left) * time_s / film.duration_s;
  for (const { from_s, to_s } of film.events) {
    pen.bar('faint', x(from_s), 0, Math.max(2, x(Math.min(to_s ?? Infinity, film.duration_s)) - x(from_s)), busy_foot);
  }
  const y = drawScale(pen, film, left, right, top, foot);
  pen.write('failed', left - 8, foot + rem * 1.5, { align: 'right' });
  pen.write('busy', left - 8, busy_foot - rem * .5, { align: 'right' });
  pen.bar('line', left, busy_foot, right - left, 1);
  film.sides.forEach((side, index) => {
    const hue = hueOf(index), line = (column, place, from, to, width) => {
      context.beginPath();
      for (let i = from; i <= to; i++) if (column[i] >= 0) context.lineTo(x((i + 1) * film.step_s), place(column[i]));
      context.lineWidth = width;
      context.stroke();
    };
    context.strokeStyle = pen.ink[hue];
    for (const [from, to, alpha] of [[now, film.reach - 1, .3], [0, now, 1]]) {
      context.globalAlpha = alpha;
      line(side.p99, y, from, to, 2);
      line(side.busy, share => busy_foot - share * busy_height, from, to, 1.25);
      for (let i = from; i <= to; i++) {
        const place = [x(i * film.step_s), foot + rem * .8 + index * 7, Math.max(1.5, x(film.step_s) - left), 5];
        if (side.failures[i]) pen.bar(hue, ...place);
      }
    }
    const dot = new Path2D();
    dot.arc(x(t), y(side.p99[now] || 0), 4, 0, 7);
    pen.fill(hue, dot);
  });
  const every = round(rem * 3.2 * film.duration_s / (right - left));
  for (let second = 0; second <= film.duration_s; second += every) {
    pen.write(`${second} s`, Math.min(x(second), right - rem * .6), height - rem * .35, { align: 'center' });
  }
  pen.bar('ink', x(t) - .75, top - 3, 1.5, busy_foot - top + 3);
}

/** Draws a logarithmic scale of latencies, and returns where one is on it. */
function drawScale(pen, film, left, right, top, foot) {
  const { rem } = pen.ink, least = round(film.p99_least / 2.5);
  const most = Math.max(...film.sides.map(side => side.timeout_ms ?? round(film.p99_most)), 2 * least);
  const y = ms => foot - (foot - top) * Math.log(between(least, ms, most) / least) / Math.log(most / least);
  const marks = [];
  for (let ms = least; ms < most; ms = round(ms * 1.01)) marks.unshift(ms);
  let last = -Infinity;
  for (const ms of [most, ...marks]) {
    if (y(ms) - last < rem * 1.3) continue;
    last = y(ms);
    pen.bar('line', left, Math.round(last), right - left, 1);
    pen.write(duration(ms), left - 8, last + rem * .3, { align: 'right' });
  }
  return y;
}
