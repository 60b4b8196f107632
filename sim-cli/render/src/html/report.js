// Draws the figures of a report from the numbers that stand in it, and plays its film.
'use strict';
{
/** Markup. Texts in it are escaped, numbers are rounded; other markup and lists of it stay as they are. */
class Markup {
  constructor(text) { this.text = text; }
}
function plain(value) {
  if (value instanceof Markup) return value.text;
  if (Array.isArray(value)) return value.map(plain).join('');
  if (typeof value === 'number') return String(+value.toFixed(1));
  return value.replace(/[&<>"]/g, letter => `&#${letter.charCodeAt()};`);
}
const html = (parts, ...values) => new Markup(String.raw({ raw: parts }, ...values.map(plain)));
const add = (element, markup) => element.insertAdjacentHTML('beforeend', markup.text);

const distinct = values => [...new Set(values)];
const short = text => text.length > 28 ? `${text.slice(0, 27)}…` : text;
const label = number => number.toLocaleString('en', { maximumSignificantDigits: 4 }).replaceAll(',', ' ');
function duration(ms) {
  const [factor, unit] = ms < 1 ? [1e3, 'µs'] : ms < 1e3 ? [1, 'ms'] : [1e-3, 's'];
  return `${label(ms * factor)} ${unit}`;
}
const pen = document.createElement('canvas').getContext('2d');
/** The width of the longest text in a picture. */
function width(texts, weight = 400) {
  pen.font = `${weight} 13px ${getComputedStyle(document.body).fontFamily}`;
  return Math.max(0, ...texts.map(text => pen.measureText(text).width));
}

// ---- Axes: they begin and end at round numbers, 1, 2 or 5 times a power of ten --------------------------------------

const powers = (from, to) => Array.from({ length: to - from + 1 }, (_, step) => 10 ** (from + step));

function linear(low, high, steps) {
  const rough = (high > low ? high - low : Math.max(1, Math.abs(high))) / steps;
  const power = 10 ** Math.floor(Math.log10(rough)), step = [1, 2, 5, 10].find(digit => digit * power >= rough) * power;
  const first = Math.floor(low / step), last = Math.max(first + 1, Math.ceil(high / step));
  return Array.from({ length: last - first + 1 }, (_, count) => (first + count) * step);
}

function logarithmic(low, high) {
  const ends = [Math.floor(Math.log10(low)), Math.floor(Math.log10(high)) + 1];
  const marks = powers(...ends).flatMap(power => [power, 2 * power, 5 * power]);
  const first = marks.findLastIndex(mark => mark <= low);
  return marks.slice(first, marks.findIndex((mark, index) => index > first && mark >= high) + 1);
}

/** Marks with labels, and where a number lies from 0 to 1. Logarithmic if numbers differ by more than a factor of five. */
function fitting(low, high, unit) {
  if (low > 0 && high > 5 * low) {
    const marks = logarithmic(low, high), [first, last] = [marks[0], marks.at(-1)].map(Math.log10);
    const place = number => (Math.log10(Math.max(number, marks[0])) - first) / (last - first);
    return { marks: marks.length > 7 ? marks.filter(mark => Number.isInteger(Math.log10(mark))) : marks, place };
  }
  // Small differences should look small.
  const longer = Math.max(0, .05 * Math.abs(high) - (high - low));
  const above = Math.min(longer / 2, unit === 'share' && high <= 1 ? 1 - high : Infinity);
  const marks = linear(low - (longer - above), high + above, 5);
  return { marks, place: number => (number - marks[0]) / (marks.at(-1) - marks[0]) };
}

// ---- A sweep: a metric over the values of an axis, with a line for each policy --------------------------------------

/** Lines with a colour and a label; further ones are grey. */
const COLOURS = 7;
/** Most parts of a figure: one for each combination of the other axes. */
const PARTS_MAX = 12;
const HEIGHT = 300, TOP = 10, FOOT = 276, LINE = 15;
const CROSSES = '. Crosses: requests fail, or there is no steady state.';

/** The axes to choose from, the one with most values first: all but the policy, and of keys that change together one. */
function axesOf(keys, points) {
  const pairs = (a, b) => new Set(points.map(({ values }) => JSON.stringify([values[a], values[b]]))).size;
  // Each value of `a` comes with one value of `b`.
  const determines = (a, b) => pairs(a, b) === pairs(a, a);
  const all = keys.map((_, axis) => axis).filter(axis => keys[axis] !== 'policy');
  const follows = b => all.some(a => a !== b && determines(a, b) && (a < b || !determines(b, a)));
  return all.filter(axis => !follows(axis)).sort((a, b) => pairs(b, b) - pairs(a, a));
}

/** The points with the estimates of a metric. Where no request is answered, none ever ends: the mean is `null`. */
function pointsOf(points, name, metric) {
  const known = points.filter(({ estimates, is_stable }) =>
    estimates[metric] || !is_stable && name.startsWith('latency_ms'));
  return known.map(({ estimates, ...point }) => {
    const [mean, half_width] = estimates[metric] ?? [null, null];
    return { ...point, mean, half_width };
  });
}

function drawLines(section, { keys, best_first, metrics, points: all }) {
  const shown = metrics.map(([name, unit], metric) => ({ name, unit, points: pointsOf(all, name, metric) }))
    .filter(({ points }) => points.some(({ mean }) => mean !== null));
  if (!shown.length) return section.remove();
  const axes = axesOf(keys, all), choice = (name, values) => html`
    <label>${name} <select name="${name}">${values.map(value => html`<option>${value}</option>`)}</select></label>`;
  add(section, html`<form>${choice('metric', shown.map(({ name }) => name))}${
    choice('axis', axes.map(axis => keys[axis]))}</form><figure></figure>`);
  const [form, figure] = [section.querySelector('form'), section.querySelector('figure')];
  const draw = () => {
    const { name, unit, points } = shown[form.metric.selectedIndex], x = axes[form.axis.selectedIndex];
    const policy = keys.indexOf('policy'), line = policy < 0 ? axes.find(axis => axis !== x) : policy;
    const others = axes.filter(axis => axis !== x && axis !== line);
    const title = ({ values }) => others.map(axis => `${keys[axis]} = ${short(values[axis])}`).join(', ');
    const parts = [...Map.groupBy(points, ({ values }) => JSON.stringify(others.map(axis => values[axis]))).values()];
    const means = points.map(({ mean }) => mean).filter(mean => mean !== null), labels = distinct(
      points.map(({ values }) => values[line] ?? ''),
    ).sort((a, b) => best_first.indexOf(a) - best_first.indexOf(b));
    const scale = fitting(Math.min(...means), Math.max(...means), unit);
    const more = parts.length > PARTS_MAX ? `${parts.length - PARTS_MAX} more combinations are in the numbers. ` : '';
    const crosses = points.every(({ is_stable }) => is_stable) ? '' : CROSSES;
    figure.replaceChildren();
    add(figure, html`${parts.slice(0, PARTS_MAX).map(part => html`<div><p>${title(part[0])}</p><svg role="img"></svg></div>`)}
      <figcaption>${more}${name} [${unit}] over ${keys[x]}${crosses}</figcaption>`);
    const xs = distinct(points.map(({ values }) => values[x]));
    figure.querySelectorAll('svg').forEach((svg, index) => {
      drawPart(svg, parts[index], { x, xs, line, labels, scale });
    });
  };
  form.oninput = draw;
  return draw;
}

function drawPart(svg, points, { x, xs, line, labels, scale }) {
  const wide = svg.clientWidth, named = labels.slice(0, COLOURS), marks = scale.marks.map(label);
  const left = width(marks) + 8, right = wide - width(named, 600) - 14;
  const across = value => left + 8 + (right - left - 16) * xs.indexOf(value) / Math.max(1, xs.length - 1);
  // Where no request ends, the latency is above all others.
  const down = number => number === null ? TOP : FOOT - (FOOT - TOP) * Math.max(0, Math.min(1, scale.place(number)));
  const texts = xs.map(short), every = Math.max(1, Math.ceil((width(texts) + 8) * texts.length / (right - left)));
  const ends = [], lines = labels.map((name, index) => {
    const own = points.filter(({ values }) => line === undefined || values[line] === name)
      .sort((a, b) => xs.indexOf(a.values[x]) - xs.indexOf(b.values[x]));
    const at = (point, sign = 0) => {
      const mean = point.mean === null ? null : point.mean + sign * point.half_width;
      return `${across(point.values[x]).toFixed(1)} ${down(mean).toFixed(1)}`;
    };
    const band = [...own.map(point => at(point, 1)), ...own.toReversed().map(point => at(point, -1))];
    const crosses = own.filter(({ is_stable }) => !is_stable).map(point => `M${at(point)}m-5-5l10 10m0-10l-10 10`);
    if (own.length && index < COLOURS && name) ends.push({ name, index, y: down(own.at(-1).mean) });
    return html`<g class="${index < COLOURS ? `c${index}` : 'rest'}"><path class="band" d="M${band.join('L')}z"/>
      <path d="M${own.map(point => at(point)).join('L')}"/>
      <path class="dots" d="${own.map(point => `M${at(point)}h0`).join('')}"/>
      <path class="crosses" d="${crosses.join('')}"/></g>`;
  });
  svg.setAttribute('viewBox', `0 0 ${wide} ${HEIGHT}`);
  // The best one is drawn last, above the others.
  add(svg, html`${scale.marks.map((mark, index) => html`<path class="grid" d="M${left} ${down(mark)}H${right}"/>
      <text x="${left - 6}" y="${down(mark) + 4}" text-anchor="end">${marks[index]}</text>`)}
    ${texts.map((text, index) => index % every ? '' : html`
      <text x="${across(xs[index])}" y="${FOOT + 17}" text-anchor="middle">${text}</text>`)}
    ${lines.reverse()}
    ${apart(ends).map(({ name, index, y }) => html`<text class="c${index}" x="${right + 6}" y="${y + 4}">${name}</text>`)}`);
}

/** Moves labels apart that would overlap. */
function apart(labels) {
  labels.sort((a, b) => a.y - b.y);
  labels.reduceRight((lowest, label) => label.y = Math.min(label.y, lowest - LINE), FOOT + LINE);
  labels.reduce((highest, label) => label.y = Math.max(label.y, highest + LINE), TOP - LINE);
  return labels;
}

// ---- The latencies of each policy, in the table ---------------------------------------------------------------------

/** Widths of the latency axis, and with the squares beside it. */
const AXIS = 372, SHAPE = 430, SHAPE_FOOT = 43;

function drawShapes(section, { marks, rows }) {
  const anchor = x => x < 1 ? 'start' : x > AXIS - 1 ? 'end' : 'middle';
  const head = html`<th scope="col" class="shape"><svg viewBox="0 0 ${SHAPE} 18">${marks.map(([place, text]) => html`
    <text x="${place * AXIS}" y="13" text-anchor="${anchor(place * AXIS)}">${text}</text>`)}
    <text x="${SHAPE}" y="13" text-anchor="end">of 100</text></svg></th>`;
  const grid = marks.map(([place]) => `M${place * AXIS} 0V${SHAPE_FOOT}`).join('');
  document.querySelectorAll('.ranking thead th:first-child').forEach(cell => cell.insertAdjacentHTML('afterend', head.text));
  document.querySelectorAll('.ranking tbody th').forEach((cell, index) => {
    cell.insertAdjacentHTML('afterend', shape(grid, rows[index]).text);
  });
  const text = 'Shapes: how long requests took, all on one scale. Heights are square roots, so that one request in a ' +
    'hundred can be seen. The notch is the median. Squares: of 100 requests, those without an answer. ';
  section.previousElementSibling.prepend(text); // the note below the table
  section.remove();
}

/** All numbers are in the cells beside the picture. */
function shape(grid, { heights, p50, p99, failed }) {
  const points = heights.map((height, part) =>
    `${((part + .5) * AXIS / heights.length).toFixed(1)},${(SHAPE_FOOT - (SHAPE_FOOT - 5) * height).toFixed(1)}`);
  const x = p99 * AXIS, [text, anchor] = p99 < .9 ? [x + 5, 'start'] : [x - 5, 'end'];
  return html`<td class="shape"><svg viewBox="0 0 ${SHAPE} 46" aria-hidden="true"><path class="grid" d="${grid}"/>
    <polygon points="0,${SHAPE_FOOT} ${points.join(' ')} ${AXIS},${SHAPE_FOOT}"/>
    ${p50 === null ? '' : html`<path class="p50" d="M${p50 * AXIS} ${SHAPE_FOOT}v-12"/>`}
    ${p99 === null ? '' : html`<path class="p99" d="M${x} ${SHAPE_FOOT}V9"/>
      <text x="${text}" y="17" text-anchor="${anchor}">p99</text>`}
    <path class="base" d="M0 ${SHAPE_FOOT}H${AXIS}"/>
    <path class="all" d="${squares(100)}"/><path class="none" d="${squares(failed)}"/></svg></td>`;
}

/** Rows of ten dashes, from the bottom. */
function squares(count) {
  const rows = Array.from({ length: Math.ceil(count / 10) }, (_, row) => [41 - 4 * row, Math.min(10, count - 10 * row)]);
  return rows.map(([y, dashes]) => `M${AXIS + 18} ${y}h${4 * dashes}`).join('');
}

// ---- When requests were slow or failed: a row for each policy, a tile for each part of the run ----------------------

const ROW = 25, FAULT = 20;

/** Round limits above the usual p99 of the best policy [ms]. */
function limitsOf([{ tiles }]) {
  const known = tiles.map(({ p99_ms }) => p99_ms).filter(ms => ms > 0).sort((a, b) => a - b);
  const usual = Math.max(.001, known[Math.floor(known.length / 2)] ?? 1), power = 10 ** Math.floor(Math.log10(usual));
  const first = [1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 20].find(digits => digits * power >= 1.5 * usual) * power;
  return [first, 2 * first, 4 * first];
}

function drawTime(section, { rows, faults, tile_s, end_s, warmup_s, is_scaled }) {
  const limits = limitsOf(rows), levels = [
    ...limits.map(ms => `up to ${duration(ms)}`), 'longer', 'more than 1 % got no answer',
  ];
  const warmup = warmup_s ? ` The table leaves out the first ${label(warmup_s)} s, the warm-up.` : '';
  add(section, html`<h2>When it was slow</h2>
    <p>How long 99 of 100 requests took, in steps of ${label(+tile_s.toFixed(2))} s.${warmup}</p>
    <div class="scroll"><svg role="img" aria-label="Latency of each policy over time"></svg></div>
    <ul class="levels">${levels.map((text, level) => html`
      <li><svg viewBox="0 0 9 9"><path class="l${level}" d="M0 0h9v9h-9"/></svg>${text}</li>`)}</ul>`);
  const svg = section.querySelector('svg'), texts = faults.map(({ text }) => text);
  return () => {
    svg.style.minWidth = `${Math.ceil(width(texts))}px`;
    const wide = svg.clientWidth, left = width(['servers', ...rows.map(({ policy }) => policy)]) + 14;
    const x = time_s => left + (wide - left) * Math.min(1, time_s / end_s);
    const top = FAULT * faults.length + 4, height = is_scaled ? 2 * ROW : ROW, foot = top + height * rows.length;
    const level = ({ p99_ms, failed }) => failed > .01 ? 4 : limits.filter(limit => p99_ms > limit).length;
    const row = ({ policy, tiles }, index) => {
      const y = top + height * index, servers = tiles.map(({ servers }) => servers);
      const side = number => x(number * tile_s);
      return html`<text x="0" y="${y + 17}">${policy}</text>${tiles.map((tile, number) => html`
        <rect class="l${level(tile)}" x="${side(number) + .5}" y="${y + 2}" height="${ROW - 4}"
          width="${Math.max(.5, side(number + 1) - side(number) - 1)}"/>`)}
        ${is_scaled ? html`<text x="0" y="${y + ROW + 15}">servers</text>${servers.map((count, number) =>
          count === servers[number - 1] ? '' : html`<text x="${side(number)}" y="${y + ROW + 15}">${count}</text>`)}` : ''}`;
    };
    const fault = ({ text, from_s, for_s }, line) => {
      const y = FAULT * (line + 1), from = from_s === undefined ? left : x(from_s);
      const frame = html`<path class="fault" d="M${from} ${foot}V${y}H${x(from_s + (for_s ?? end_s))}V${foot}"/>`;
      // The text begins in its frame, or ends with the picture.
      const [at, anchor] = from + 6 + width([text]) <= wide ? [from + 6, 'start'] : [wide, 'end'];
      return html`${from_s === undefined ? '' : frame}<text x="${at}" y="${y - 5}" text-anchor="${anchor}">${text}</text>`;
    };
    const times = linear(0, end_s, Math.min(11, (wide - left) / 60)).filter(time_s => time_s <= end_s);
    svg.setAttribute('viewBox', `0 0 ${wide} ${foot + 24}`);
    svg.innerHTML = html`${rows.map(row)}${faults.map(fault)}${times.map(time_s => html`
      <text x="${x(time_s)}" y="${foot + 18}" text-anchor="${x(time_s) > wide - 15 ? 'end' : 'middle'}">${
        label(time_s)} s</text>`)}`.text;
  };
}

// ---- The page -------------------------------------------------------------------------------------------------------

for (const [name, prepare] of Object.entries({ lines: drawLines, shapes: drawShapes, time: drawTime })) {
  const section = document.querySelector(`.${name}`);
  if (!section) continue;
  section.hidden = false;
  const draw = prepare(section, JSON.parse(section.textContent));
  draw?.();
  if (draw) addEventListener('resize', draw);
}

// Plays each film once it is on the screen, from the moment that it is about.
for (const stage of document.querySelectorAll('.stage')) {
  stage.parentElement.hidden = false;
  new IntersectionObserver((entries, observer) => {
    if (!entries.some(entry => entry.isIntersecting)) return;
    observer.disconnect();
    const player = playFilm(stage, unpacked(stage.nextElementSibling.textContent));
    player.t = Number(stage.dataset.from ?? 0);
  }).observe(stage);
}
}
