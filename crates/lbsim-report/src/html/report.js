// Draws the charts of an HTML report from the JSON that `figures.rs` embeds, and plays its
// animations. The block keeps these names out of the player's global scope.
'use strict';
{
  /**
   * Trusted HTML. The `html` template tag inserts it and arrays of it unchanged. It escapes strings
   * and rounds numbers.
   */
  class Markup {
    constructor(text) {
      this.text = text;
    }
  }
  function toMarkup(value) {
    if (value instanceof Markup) return value.text;
    if (Array.isArray(value)) return value.map(toMarkup).join('');
    if (typeof value === 'number') return String(+value.toFixed(1));
    return value.replace(/[&<>"]/g, letter => `&#${letter.charCodeAt()};`);
  }
  const html = (parts, ...values) =>
    new Markup(String.raw({ raw: parts }, ...values.map(toMarkup)));
  const append = (element, markup) => element.insertAdjacentHTML('beforeend', markup.text);

  const formatNumber = number =>
    number.toLocaleString('en', { maximumSignificantDigits: 4 });
  function formatDuration(ms) {
    const [factor, unit] = ms < 1 ? [1e3, 'µs'] : ms < 1e3 ? [1, 'ms'] : [1e-3, 's'];
    return `${formatNumber(ms * factor)} ${unit}`;
  }
  const pen = document.createElement('canvas').getContext('2d');
  /** Returns the width of the widest text, in the font of the charts. */
  function textWidth(texts) {
    pen.font = `13px ${getComputedStyle(document.body).fontFamily}`;
    return Math.max(0, ...texts.map(text => pen.measureText(text).width));
  }

  // ---- Axes, with ticks at 1, 2 or 5 times a power of ten -----------------------------------------

  function linearTicks(low, high, steps) {
    const rough = (high > low ? high - low : Math.max(1, Math.abs(high))) / steps;
    const power = 10 ** Math.floor(Math.log10(rough)),
      step = [1, 2, 5, 10].find(digit => digit * power >= rough) * power;
    const first = Math.floor(low / step),
      last = Math.max(first + 1, Math.ceil(high / step));
    return Array.from({ length: last - first + 1 }, (_, count) => (first + count) * step);
  }

  // ---- Latency distributions in the ranking table -------------------------------------------------

  /**
   * The width of the latency axis, the width including the error squares, and the axis's y position.
   */
  const AXIS_WIDTH = 372,
    SHAPE_WIDTH = 430,
    SHAPE_BASELINE = 43;

  function drawDistributions(section, { marks, rows, lower_bound }) {
    const anchor = x => (x < 1 ? 'start' : x > AXIS_WIDTH - 1 ? 'end' : 'middle');
    const head = html`<td class="shape"><svg viewBox="0 0 ${SHAPE_WIDTH} 18" aria-hidden="true">${marks.map(
      ([position, text]) => html`
    <text x="${position * AXIS_WIDTH}" y="13" text-anchor="${anchor(position * AXIS_WIDTH)}">${text}</text>`,
    )}
    <text x="${SHAPE_WIDTH}" y="13" text-anchor="end">errors</text></svg></td>`;
    const grid = marks
      .map(([position]) => `M${position * AXIS_WIDTH} 0V${SHAPE_BASELINE}`)
      .join('');
    const bound = lower_bound === null ? '' : `M${lower_bound * AXIS_WIDTH} 0V${SHAPE_BASELINE}`;
    document
      .querySelectorAll('.ranking thead th:first-child')
      .forEach(cell => cell.insertAdjacentHTML('afterend', head.text));
    document.querySelectorAll('.ranking tbody th').forEach((cell, index) => {
      cell.insertAdjacentHTML('afterend', distributionCell(grid, bound, rows[index]).text);
    });
    document.querySelector('.ranking tfoot th')?.insertAdjacentHTML('afterend', '<td class="shape"></td>');
    const text =
      'The curves are latency distributions on one logarithmic scale, with a notch at the median. ' +
      'Heights use a square-root scale to keep the tail visible. Each colored square is one percentage point of errors. ' +
      (bound && 'The dashed line is the lower bound of the p99. ');
    // The previous element is the note below the table.
    section.previousElementSibling.prepend(text);
    section.remove();
  }

  /** Renders one distribution. It is hidden from screen readers, because the row has the numbers. */
  function distributionCell(grid, bound, { color, heights, p50, p99, failed }) {
    const points = heights.map(
      (height, bucket) =>
        `${(((bucket + 0.5) * AXIS_WIDTH) / heights.length).toFixed(1)},${(SHAPE_BASELINE - (SHAPE_BASELINE - 5) * height).toFixed(1)}`,
    );
    const x = p99 * AXIS_WIDTH,
      [text, anchor] = p99 < 0.9 ? [x + 5, 'start'] : [x - 5, 'end'];
    return html`<td class="shape"><svg viewBox="0 0 ${SHAPE_WIDTH} 46" aria-hidden="true"><path class="grid" d="${grid}"/>
    <polygon fill="${color}" points="0,${SHAPE_BASELINE} ${points.join(' ')} ${AXIS_WIDTH},${SHAPE_BASELINE}"/>
    <path class="bound" d="${bound}"/>
    ${p50 === null ? '' : html`<path class="p50" d="M${p50 * AXIS_WIDTH} ${SHAPE_BASELINE}v-12"/>`}
    ${
      p99 === null
        ? ''
        : html`<path class="p99" d="M${x} ${SHAPE_BASELINE}V9"/>
      <text x="${text}" y="17" text-anchor="${anchor}">p99</text>`
    }
    <path class="base" d="M0 ${SHAPE_BASELINE}H${AXIS_WIDTH}"/>
    <path class="all" d="${squares(100)}"/><path class="none" d="${squares(failed)}"/></svg></td>`;
  }

  /** Returns a path of `count` squares in rows of ten, starting at the bottom. */
  function squares(count) {
    const rows = Array.from({ length: Math.ceil(count / 10) }, (_, row) => [
      41 - 4 * row,
      Math.min(10, count - 10 * row),
    ]);
    return rows.map(([y, dashes]) => `M${AXIS_WIDTH + 18} ${y}h${4 * dashes}`).join('');
  }

  // ---- Timeline of slow and failed requests -------------------------------------------------------

  const ROW_HEIGHT = 25,
    FAULT_HEIGHT = 20;

  /** Returns three round thresholds above the typical p99 of the best policy, in milliseconds. */
  function latencyThresholds([{ tiles }]) {
    const known = tiles
      .map(({ p99_ms }) => p99_ms)
      .filter(ms => ms > 0)
      .sort((a, b) => a - b);
    const median = Math.max(0.001, known[Math.floor(known.length / 2)] ?? 1),
      power = 10 ** Math.floor(Math.log10(median));
    const first =
      [1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 20].find(digits => digits * power >= 1.5 * median) * power;
    return [first, 2 * first, 4 * first];
  }

  /**
   * Gives each fault its horizontal positions and a lane, counted upward. A fault is above the later
   * ones that its frame or its label reaches, so that no line crosses a label.
   */
  function placeMarks(faults, x, chartWidth) {
    const marks = [];
    for (const { text, from_s, to_s } of faults.toReversed()) {
      const [from, to, width] = [x(from_s), x(to_s ?? from_s), textWidth([text])],
        at = Math.min(from, chartWidth - width),
        below = marks.filter(later => later.at < Math.max(to, at + width) + 8);
      marks.push({ text, from, to, at, lane: Math.max(0, ...below.map(({ lane }) => lane + 1)) });
    }
    return marks;
  }

  function drawTimeline(section, { rows, faults, tile_s, end_s, warmup_s }) {
    const limits = latencyThresholds(rows),
      levels = [
        ...limits.map(ms => `up to ${formatDuration(ms)}`),
        'slower',
        'error rate above 1%',
      ];
    const warmup = warmup_s
      ? ` The first ${formatNumber(warmup_s)} s are the warm-up, which the table above excludes.`
      : '';
    append(
      section,
      html`<h2>Latency and errors over time</h2>
    <p>Each tile covers ${formatNumber(+tile_s.toFixed(2))} s, and its color shows the p99 latency.${warmup}</p>
    <div class="scroll"><svg role="img" aria-label="Latency of each policy over time"></svg></div>
    <ul class="levels">${levels.map(
      (text, level) => html`
      <li><svg viewBox="0 0 9 9" aria-hidden="true"><path class="l${level}" d="M0 0h9v9h-9"/></svg>${text}</li>`,
    )}</ul>`,
    );
    const svg = section.querySelector('svg'),
      texts = faults.map(({ text }) => text);
    return () => {
      svg.style.minWidth = `${Math.ceil(textWidth(texts))}px`;
      const chartWidth = svg.clientWidth,
        left = textWidth(rows.map(({ policy }) => policy)) + 14;
      const x = time_s => left + (chartWidth - left) * Math.min(1, time_s / end_s);
      const marks = placeMarks(faults, x, chartWidth),
        top = FAULT_HEIGHT * Math.max(0, ...marks.map(({ lane }) => lane + 1)) + 4,
        baseline = top + ROW_HEIGHT * rows.length;
      const level = ({ p99_ms, failed }) =>
        failed > 0.01 ? 4 : limits.filter(limit => p99_ms > limit).length;
      const row = ({ policy, tiles }, index) => {
        const y = top + ROW_HEIGHT * index;
        const tileEdge = number => x(number * tile_s);
        return html`<text x="0" y="${y + 17}">${policy}</text>${tiles.map(
          (tile, number) => html`
        <rect class="l${level(tile)}" x="${tileEdge(number) + 0.5}" y="${y + 2}" height="${ROW_HEIGHT - 4}"
          width="${Math.max(0.5, tileEdge(number + 1) - tileEdge(number) - 1)}"/>`,
        )}`;
      };
      const markY = lane => top - 4 - FAULT_HEIGHT * lane;
      const frame = ({ from, to, lane }) =>
        html`<path class="fault" d="M${from} ${baseline}V${markY(lane)}H${to}V${baseline}"/>`;
      const label = ({ text, at, lane }) =>
        html`<text x="${at}" y="${markY(lane) - 5}">${text}</text>`;
      const times = linearTicks(0, end_s, Math.min(11, (chartWidth - left) / 60)).filter(
        time_s => time_s <= end_s,
      );
      svg.setAttribute('viewBox', `0 0 ${chartWidth} ${baseline + 24}`);
      svg.innerHTML = html`${rows.map(row)}${marks.map(frame)}${marks.map(label)}${times.map(
        time_s => html`
      <text x="${x(time_s)}" y="${baseline + 18}" text-anchor="${x(time_s) > chartWidth - 15 ? 'end' : 'middle'}">${formatNumber(
        time_s,
      )} s</text>`,
      )}`.text;
    };
  }

  // ---- Startup ------------------------------------------------------------------------------------

  for (const [name, prepare] of Object.entries({
    shapes: drawDistributions,
    time: drawTimeline,
  })) {
    const section = document.querySelector(`.${name}`);
    if (!section) continue;
    section.hidden = false;
    const draw = prepare(section, JSON.parse(section.textContent));
    draw?.();
    if (draw) addEventListener('resize', draw);
  }

  // The keyboard can scroll only what can get the focus.
  for (const box of document.querySelectorAll('.scroll, pre')) box.tabIndex = 0;

  // Each animation starts when it scrolls into view, at the time in its `data-from` attribute.
  for (const stage of document.querySelectorAll('.stage')) {
    stage.parentElement.hidden = false;
    new IntersectionObserver((entries, observer) => {
      if (!entries.some(entry => entry.isIntersecting)) return;
      observer.disconnect();
      const player = playAnimation(stage, decompressBase64(stage.nextElementSibling.textContent));
      player.t = Number(stage.dataset.from ?? 0);
    }).observe(stage);
  }
}
