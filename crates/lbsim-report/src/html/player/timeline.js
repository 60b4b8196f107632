// Draws the charts below the sides, which show the whole run. The part after the current time is
// pale.
'use strict';

/** If the highest p99 is more than this many times the lowest, its scale is logarithmic. */
const MAX_LINEAR_RANGE = 20;

/** Rounds up to the next of 2, 4, 6, 8, 10, 20 and so on, so that half of it is round too. */
function roundUpEven(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return [1, 2, 4, 6, 8, 10].map(digit => digit * power).find(even => even >= Math.max(2, value));
}

/**
 * Returns the charts from top to bottom. Each has a `title`, the `column` of the sides that it
 * draws, `marks` from high to low with their `format`, the `position` of a value between 0 and 1,
 * and its `share` of the height.
 */
function timelineCharts(animation) {
  const { maxErrorRate, canGetStuck, minP99, maxP99 } = animation;
  const linear = (title, column, max, format) => ({
    title,
    column,
    format,
    marks: [max, max / 2, 0],
    position: value => Math.min(1, value / max),
    share: 1,
    isFilled: true,
  });

  const maxRate = roundUpEven(100 * maxErrorRate) / 100;
  const errorTitle = canGetStuck ? 'Failed or stuck requests' : 'Error rate';
  const errors = linear(errorTitle, 'error_rate', maxRate, rate => `${+(100 * rate).toFixed(1)}%`);

  const maxLatency = roundUpEven(maxP99);
  const latencyTitle = maxErrorRate ? 'p99 of successes and timeouts' : 'p99 latency';
  const latency = { ...linear(latencyTitle, 'p99', maxLatency, formatDuration), isFilled: false };
  if (maxP99 > MAX_LINEAR_RANGE * minP99) {
    const [min, max] = [roundUpNice(minP99 / 2.5), roundUpNice(maxP99)];
    latency.marks = [];
    for (let ms = min; ms <= max; ms = roundUpNice(ms * 1.01)) latency.marks.unshift(ms);
    latency.position = ms => Math.log(Math.max(min, ms) / min) / Math.log(max / min);
    latency.title += ' (log scale)';
  }
  return maxErrorRate ? [{ ...errors, share: 1.3 }, latency] : [latency];
}

/**
 * Draws the charts between the x coordinates `left` and `right`. Below them, a bar above the label
 * of each fault shows how long it lasts. `lanes` has the row of each label.
 */
function drawTimeline(pen, animation, t, left, right, lanes) {
  const { rem } = pen.theme;
  const laneHeight = rem * LANE_HEIGHT;
  const lanesTop = pen.height - laneHeight * (Math.max(-1, ...lanes) + 1);
  const bottom = lanesTop - rem * 1.5;
  const titleHeight = rem * 1.5;
  const x = time_s => left + ((right - left) * time_s) / animation.duration_s;

  animation.events.forEach((event, index) => {
    const from = x(event.from_s);
    const width = Math.max(4, x(endOf(event, animation.duration_s)) - from);
    pen.bar('faint', from, 0, width, bottom);
    if (index < lanes.length)
      pen.bar('soft', from, lanesTop + laneHeight * lanes[index], width - 1, 3);
  });

  const charts = timelineCharts(animation);
  const unit = (bottom - charts.length * titleHeight) / sumOf(charts.map(chart => chart.share));
  let baseline = 0;
  for (const chart of charts) {
    pen.write(chart.title, left + 2, baseline + rem * 1.12, {
      weight: 650,
      color: 'ink',
      size: 0.8,
      fit: right - left,
    });
    baseline += titleHeight + chart.share * unit;
    const [zero, height] = [baseline, chart.share * unit];
    const y = value => zero - height * chart.position(value);
    drawScale(pen, chart, y, left, right);
    animation.sides.forEach((_, index) => drawSeries(pen, animation, index, chart, t, x, y));
  }

  drawWarmup(pen, x(0), x(animation.warmup_s), titleHeight, bottom);

  const stride = roundUpNice((rem * 3.2 * animation.duration_s) / (right - left));
  for (let second = 0; second <= animation.duration_s; second += stride)
    pen.write(`${second} s`, x(second), lanesTop - rem * 0.4, { align: 'center', size: 0.8 });
  pen.bar('ink', x(t) - 0.75, 0, 1.5, bottom);
}

/** Marks the warm-up, which the results leave out, between the coordinates `left` and `right`. */
function drawWarmup(pen, left, right, top, bottom) {
  const { rem } = pen.theme;
  if (right === left) return;
  for (let y = top; y < bottom; y += 6) pen.bar('soft', right - 0.5, y, 1, 3);

  const isInside = right - left > 4 * rem;
  const [text, x, align] = isInside
    ? ['warm-up', right - 4, 'right']
    : ['◂ warm-up', right + 3, 'left'];
  pen.write(text, x, top + rem * 0.8, { align, size: 0.72 });
}

/** Draws the highest and the lowest mark of a scale, and those between them that fit. */
function drawScale(pen, { marks, format }, y, left, right) {
  const { rem } = pen.theme;
  const lowest = marks.at(-1);
  let previous = -Infinity;
  for (const mark of marks) {
    const gap = Math.min(y(mark) - previous, mark === marks[0] ? Infinity : y(lowest) - y(mark));
    if (mark !== lowest && gap < rem * 1.05) continue;
    previous = y(mark);
    pen.bar('line', left, Math.round(previous), right - left, 1);
    pen.write(format(mark), left - 8, previous + rem * 0.27, { align: 'right', size: 0.78 });
  }
}

/**
 * Draws the line of one side, with a gap where it has no value. Every second side is dashed, so that
 * color is not needed.
 */
function drawSeries(pen, animation, index, { column, isFilled }, t, x, y) {
  const { hue, [column]: values } = animation.sides[index];
  const current = animation.frame(t);
  const xOf = i => x((i + 1) * animation.step_s);
  for (const [from, to, alpha] of [
    [current, animation.framesLoaded - 1, 0.3],
    [0, current, 1],
  ]) {
    const line = new Path2D();
    for (let i = from; i <= to; i++) {
      if (Number.isNaN(values[i])) continue;
      if (Number.isNaN(values[i - 1])) line.moveTo(xOf(i), y(values[i]));
      else line.lineTo(xOf(i), y(values[i]));
    }

    pen.context.setLineDash(index % 2 ? [5, 2.5] : []);
    pen.outline(hue, line, 2, alpha);
    pen.context.setLineDash([]);

    if (!isFilled) continue;
    line.lineTo(xOf(to), y(0));
    line.lineTo(xOf(from), y(0));
    pen.fill(hue, line, 0.2 * alpha);
  }
  if (values[current] >= 0) pen.stamp('dot', hue, [[x(t), y(values[current])]], 1.3);
}
