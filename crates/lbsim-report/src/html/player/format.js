// Rounds and formats numbers and words, for the player and for the web UI.
'use strict';

const sumOf = numbers => numbers.reduce((total, value) => total + value, 0);
const clamp = (min, value, max) => Math.max(min, Math.min(max, value));

/** Rounds up to the next of 1, 2, 5, 10, 20 and so on. */
function roundUpNice(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return [1, 2, 5, 10].find(digit => digit * power >= value) * power;
}

const formatCount = value => Math.round(value).toLocaleString('en');
const pluralize = (count, noun) => `${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
const capitalize = text => text[0].toUpperCase() + text.slice(1);

/** Formats a fraction as the tables of results do. */
function formatPercentage(fraction) {
  const percent = 100 * fraction;
  if (percent < 1) return `${+percent.toPrecision(1)}%`;
  if (percent > 99) return `${+(100 - (100 - percent).toPrecision(1)).toFixed(6)}%`;
  return `${percent.toFixed(percent < 9.95 ? 1 : 0)}%`;
}

function formatDuration(ms) {
  if (Number.isNaN(ms)) return '–';
  return ms < 1000 ? `${+ms.toFixed(ms < 10 ? 1 : 0)} ms` : `${+(ms / 1000).toFixed(1)} s`;
}

/** Formats a latency. Requests that time out are recorded with the timeout as their latency. */
const formatLatency = ({ timeout_ms }, ms) =>
  timeout_ms && ms >= timeout_ms ? `over ${formatDuration(timeout_ms)}` : formatDuration(ms);
