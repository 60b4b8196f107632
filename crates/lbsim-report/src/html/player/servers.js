// Draws the servers of one side: a small fleet as columns, and a large fleet as tiles.
'use strict';

/** A fleet of at least this many servers is drawn as an overview instead of as columns. */
const MIN_OVERVIEW_SERVERS = 101;
/** The smallest width and height of a side's picture, in rem. A smaller canvas shows a part of it. */
const MIN_PICTURE_SIZE = 13;
/** The share of the room between the nodes and the workers that the longest queue takes. */
const QUEUE_SHARE = 0.68;
/** The smallest height of a row of blocks in pixels, in which a gap is still visible. */
const MIN_BLOCK_HEIGHT = 3;

/**
 * Draws frame `i` of a side: the nodes, the servers, the messages between them, and the view of
 * the selected node.
 *
 * Returns:
 * - `boxes`: the rectangles of the nodes
 * - `perBlock`: the queued requests per block, if blocks are drawn
 * - `hasFullBars`: whether the view marks full servers only by the color of their bars
 * - `serversAt`: a function from a position on the canvas to the range of servers there
 */
function drawFleet(pen, animation, index, i, moment) {
  const { rem } = pen.theme;
  pen.width = Math.max(pen.width, rem * MIN_PICTURE_SIZE);
  pen.height = Math.max(pen.height, rem * MIN_PICTURE_SIZE);

  const side = animation.sides[index];
  const node = side.frames[i].nodes[moment.selectedNode] ? moment.selectedNode : null;
  const margin = node === null ? 0 : rem * VIEW_LABEL_WIDTH;
  const bottom = pen.height - (node === null ? 0 : rem * VIEW_HEIGHT);
  pen.indent(margin);

  const { boxes, registry } = layoutNodes(pen, animation, side, i);
  const area = { top: boxes[0].y + boxes[0].height, bottom };
  const drawServers = side.servers < MIN_OVERVIEW_SERVERS ? drawColumns : drawOverview;
  const drawTraffic = (laneBottom, serverPoint) =>
    moment.showsMessages &&
    drawMessages(pen, animation, side, { boxes, registry, laneBottom, serverPoint }, moment);

  // All sides share this scale. Its minimum keeps a few queued requests from looking like many.
  const queueScale = Math.max(moment.queueScale, 2 * side.maxSlots);
  const options = { ...moment, queueScale, node, area, drawTraffic };
  const { serversAt, perBlock } = drawServers(pen, animation, index, i, options);

  drawNodes(pen, animation, side, i, boxes, node);
  if (registry) drawRegistry(pen, animation, i, registry, boxes);
  const { hasFullBars } =
    node === null
      ? {}
      : drawView(pen, animation, side, i, node, bottom + 1, side.maxSlots + queueScale);

  if (side.held[i]) {
    const held = `${formatCount(side.held[i])} queued at load balancers`;
    pen.write(held, pen.width, area.top + rem, { align: 'right', color: 'ink', halo: 6 });
  }

  return {
    boxes: boxes.map(box => ({ ...box, x: box.x + margin })),
    perBlock,
    hasFullBars,
    serversAt: (x, y) => serversAt(x - margin, y),
  };
}

/**
 * Draws one column per server and one block per request. The server's workers are at the bottom,
 * and the requests that have no worker are above them.
 *
 * Returns `serversAt` and `perBlock`, as `drawFleet` does.
 */
function drawColumns(pen, animation, index, i, { t, queueScale, selection, area, drawTraffic }) {
  const { rem } = pen.theme;
  const side = animation.sides[index];
  const frame = side.frames[i];
  const hasLabels = side.zones.length || animation.events.some(event => event.of === 'servers');
  const baseline = area.bottom - rem * (hasLabels ? 2.5 : 1.5);
  const layout = layoutColumns(pen, side, frame, { top: area.top, baseline, queueScale });
  const { pitch, queueTop, topOf } = layout;

  drawTraffic(queueTop - 4, k => [(k + 0.5) * pitch, topOf(k) - 4]);
  // The mark of a message can be wider than its own column, so erase what overlaps the columns.
  for (const k of frame.open.keys())
    pen.context.clearRect(k * pitch, topOf(k), pitch, baseline - topOf(k));

  drawColumnBlocks(pen, side, frame, [...failingServers(animation, side, i)], layout);
  drawQueueLengths(pen, side, frame, queueScale, layout);
  drawServerLabels(pen, side, layout);
  drawFaultLabels(pen, animation, side, i, t, layout);
  if (area.bottom < pen.height)
    pen.write('Server', -rem * VIEW_LABEL_WIDTH, baseline + rem * 1.1, { size: 0.78 });
  drawSelectedColumns(pen, selection, layout);
  return {
    perBlock: layout.waiting.perBlock,
    serversAt: x => Array(2).fill(clamp(0, Math.floor(x / pitch), side.servers - 1)),
  };
}

/**
 * Lays out the servers' columns between `top` and `baseline`, `pitch` pixels apart. Each column has
 * two stacks: `slots` for the workers, and above it `waiting`, with room for `queueScale` requests.
 * `left(k)` and `topOf(k)` are the edges of the column of server `k` in `frame`.
 */
function layoutColumns(pen, side, frame, { top, baseline, queueScale }) {
  const { rem } = pen.theme;
  const pitch = pen.width / side.servers;
  let slotsPerRow = clamp(1, Math.floor(pitch / 4.6), Math.min(8, side.maxSlots));
  // The slots must fill whole rows.
  while (side.maxSlots % slotsPerRow) slotsPerRow--;
  const size = Math.min((pitch * 0.86) / slotsPerRow, 30);
  const columnWidth = size * slotsPerRow;
  const maxHeight = Math.max(size, rem * 0.7);

  const slotsHeight = (baseline - top) * 0.2;
  const slots = layoutStack(side.maxSlots, slotsPerRow, columnWidth, slotsHeight, maxHeight);
  const queueBase = baseline - slots.height - 2;
  const queueHeight = (queueBase - top) * QUEUE_SHARE;

  // The fewer blocks a queue has in a row, the taller it is.
  const waitingPerRow = clamp(
    Math.ceil(columnWidth / 32),
    Math.ceil((queueScale * MIN_BLOCK_HEIGHT) / queueHeight),
    slotsPerRow,
  );
  const waiting = layoutStack(queueScale, waitingPerRow, columnWidth, queueHeight, maxHeight);

  const left = k => k * pitch + (pitch - columnWidth) / 2;
  const topOf = k => {
    const blocks = countBlocks(frame.open[k] - countBusyWorkers(side, frame, k), waiting);
    return queueBase - Math.ceil(blocks / waitingPerRow) * waiting.blockHeight;
  };
  const queueTop = queueBase - queueHeight;
  return { pitch, columnWidth, baseline, queueBase, queueTop, slots, waiting, left, topOf };
}

/**
 * Lays out blocks for `count` requests in `columns` that are `width` wide together, and in a height
 * of `room`. If space is short, the rows get flatter than `maxHeight`, and then one block stands for
 * several requests.
 */
function layoutStack(count, columns, width, room, maxHeight) {
  const perBlock = roundUpNice(((count / columns) * MIN_BLOCK_HEIGHT) / room);
  const rows = Math.ceil(count / perBlock / columns);
  const blockHeight = Math.min(maxHeight, room / rows);
  return {
    perBlock,
    columns,
    blockWidth: width / columns,
    blockHeight,
    height: rows * blockHeight,
  };
}

/** Returns how many blocks of `stack` it takes to show `requests`. */
function countBlocks(requests, stack) {
  return Math.ceil(requests / stack.perBlock);
}

/** Returns the blocks of all columns, as one path per style. Requests on a hanging server are `stuck`. */
function traceColumnBlocks(side, frame, { baseline, queueBase, slots, waiting, left }) {
  const { open, queued, state } = frame;
  const [freeSlots, serving, queue, stuck] = Array.from({ length: 4 }, () => new Path2D());
  const addBlocks = (path, k, from, to, base, { columns, blockWidth, blockHeight }) => {
    const gap = Math.min(blockWidth, blockHeight) > 4 ? 1 : 0.5;
    for (let n = from; n < to; n++) {
      const x = left(k) + (n % columns) * blockWidth;
      const y = base - (Math.floor(n / columns) + 1) * blockHeight;
      path.rect(x + gap / 2, y + gap / 2, blockWidth - gap, blockHeight - gap);
    }
  };

  for (const k of open.keys()) {
    const hangs = state[k] === HANGING;
    const busyWorkers = countBusyWorkers(side, frame, k);
    const busyBlocks = countBlocks(busyWorkers, slots);
    const slotBlocks = state[k] === ABSENT ? 0 : countBlocks(side.slots[k], slots);
    addBlocks(hangs ? stuck : serving, k, 0, busyBlocks, baseline, slots);
    addBlocks(freeSlots, k, busyBlocks, slotBlocks, baseline, slots);

    // A server can have more requests in service than it needs to be saturated.
    const withoutWorker = open[k] - busyWorkers;
    const extraBlocks = countBlocks(withoutWorker - queued[k], waiting);
    const upperBlocks = countBlocks(withoutWorker, waiting);
    addBlocks(hangs ? stuck : serving, k, 0, extraBlocks, queueBase, waiting);
    addBlocks(hangs ? stuck : queue, k, extraBlocks, upperBlocks, queueBase, waiting);
  }
  return { freeSlots, serving, queue, stuck };
}

/** Draws the workers and the requests of all servers, and crosses out the `failing` servers. */
function drawColumnBlocks(pen, side, frame, failing, layout) {
  const { rem } = pen.theme;
  const { hue } = side;
  const { pitch, columnWidth, baseline, slots, left } = layout;
  const { freeSlots, serving, queue, stuck } = traceColumnBlocks(side, frame, layout);
  const broken = new Path2D();
  const brokenHeight = Math.max(slots.height, rem * 1.5);
  for (const k of failing) broken.rect(left(k), baseline - brokenHeight, columnWidth, brokenHeight);

  pen.fill('line', freeSlots, 0.55);
  if (failing.length) pen.hatch(broken);
  pen.fill(`${hue}-pale`, serving);
  pen.fill(hue, queue);
  pen.outline('red', stuck);
  pen.outline('red', broken, 1.5);

  const crosses = failing.map(k => [(k + 0.5) * pitch, baseline - brokenHeight / 2]);
  const crossScale = clamp(0.7, pitch / 11, rem / 9);
  pen.stamp('cross', 'page', crosses, crossScale * 1.35);
  pen.stamp('cross', 'red', crosses, crossScale);
}

/**
 * Writes the length of each long queue above its column, unless the previous label is too close.
 * On a hanging server, all open requests count.
 */
function drawQueueLengths(pen, { hue }, { open, queued, state }, queueScale, { pitch, topOf }) {
  const { rem } = pen.theme;
  const style = {
    align: 'center',
    color: `${hue}-text`,
    // Large digits are used if the longest number leaves a gap to its neighbor.
    size: pitch > Math.max(34, rem * String(queueScale).length) ? 1.15 : 0.8,
    weight: 650,
    halo: 4,
  };
  let previousLabelEnd = 0;
  open.forEach((_, k) => {
    const x = (k + 0.5) * pitch;
    const count = state[k] === HANGING ? open[k] : queued[k];
    if (count <= Math.max(8, queueScale * 0.1) || x < previousLabelEnd) return;
    pen.write(formatCount(count), x, topOf(k) - rem * 0.3, style);
    previousLabelEnd = x + rem * 1.8;
  });
}

/** Draws a box around the numbers of the selected servers, from `first` to `last` inclusive. */
function drawSelectedColumns(pen, [first, last], { pitch, baseline }) {
  const { rem } = pen.theme;
  const selectedWidth = (last + 1 - first) * pitch;
  const boxWidth = Math.max(selectedWidth - 2, rem);
  const start = clamp(1, first * pitch + (selectedWidth - boxWidth) / 2, pen.width - boxWidth - 1);
  const box = new Path2D();
  if (selectedWidth) box.roundRect(start, baseline + 4, boxWidth, rem * 1.05, 3);
  pen.outline('soft', box);
}

/** Draws the server numbers and the zones below the columns. */
function drawServerLabels(pen, side, { pitch, baseline }) {
  const { width } = pen;
  const { rem } = pen.theme;
  pen.bar('line', 0, baseline + 1, width, 1);

  const size = pitch < 22 ? 0.68 : 0.78;
  const stride = roundUpNice((rem * 1.5 * size) / pitch);
  for (let k = 0; k < side.servers; k += stride) {
    pen.write(k, (k + 0.5) * pitch, baseline + rem * 1.1, { align: 'center', size });
  }

  for (const { name, first } of side.zones) {
    pen.bar('line', first * pitch, baseline, 1, rem * 2.4);
    pen.write(name, first * pitch + 4, baseline + rem * 2.15, { size: 0.8 });
  }
}

/** Underlines the servers that have a fault at time `t`, and names each fault if there is room. */
function drawFaultLabels(pen, { events }, side, i, t, { pitch, baseline }) {
  const { rem } = pen.theme;
  const labels = [];
  for (const active of events.filter(event => event.of === 'servers' && isActive(event, t))) {
    const event = withCurrentTargets(active, side, i);
    if (!event.ids.length) continue;

    const color = PLANNED_CHANGES.includes(event.kind) ? 'ink' : 'red';
    for (const [first, last] of event.ids)
      pen.bar(color, first * pitch + 1, baseline + 1, (last + 1 - first) * pitch - 2, 2);
    const middle = ((event.ids[0][0] + event.ids.at(-1)[1] + 1) / 2) * pitch;
    labels.push({ middle, text: describeEffect(event), color });
  }

  let previousEnd = 0;
  for (const { middle, text, color } of labels.sort((a, b) => a.middle - b.middle)) {
    // An estimate of the width is enough to keep the labels apart.
    const halfWidth = text.length * rem * 0.27;
    if (previousEnd && middle - halfWidth < previousEnd) continue;

    const style = { align: 'center', color, size: 0.8, weight: 650 };
    pen.write(text, middle, baseline + rem * 2.15, style);
    previousEnd = Math.max(middle, halfWidth) + halfWidth;
  }
}

/**
 * Draws a large fleet: a grid of tiles, and below it a load profile. The view of a selected node
 * takes the place of the profile.
 *
 * Returns `serversAt`, as `drawFleet` does.
 */
function drawOverview(
  pen,
  animation,
  index,
  i,
  { queueScale, selection, node, area, drawTraffic },
) {
  const { rem } = pen.theme;
  const { maxSlots, view_stride } = animation.sides[index];
  const room = area.bottom - area.top;
  const top = area.top + room * 0.22;
  const end = area.bottom - (node === null ? Math.max(rem * 3, room * 0.27) : rem * 1.3);

  const tiles = drawTiles(pen, animation, index, i, top, end - top - rem * 1.2, selection);
  // Messages end above the column of their tile, so that they hide no tile.
  drawTraffic(top - 6, k => [tiles.centerOf(k)[0], top - 4]);

  if (node === null)
    drawProfile(pen, animation, index, i, end + rem * 1.3, area.bottom, maxSlots + queueScale);
  else
    pen.write(`Load of one server in ${view_stride}`, 0, area.bottom - rem * 0.2, { size: 0.78 });
  return tiles;
}

/** Draws the open requests of each server as an area, with the busiest server on the left. */
function drawProfile(pen, animation, index, i, top, baseline, max) {
  const { width } = pen;
  const { rem } = pen.theme;
  const { hue, maxSlots, frames } = animation.sides[index];
  const { open, state } = frames[i];
  const sorted = open.slice().sort().reverse();
  const n = sorted.length;

  const y = count => baseline - ((baseline - top) * count) / max;
  for (const [color, limit] of [
    [hue, max],
    [`${hue}-pale`, maxSlots],
  ]) {
    const path = new Path2D();
    path.moveTo(0, baseline);
    for (let x = 0; x <= width; x++) {
      path.lineTo(x, y(Math.min(limit, sorted[Math.min(n - 1, Math.floor((x / width) * n))])));
    }
    path.lineTo(width, baseline);
    pen.fill(color, path);
  }

  const highest = `max ${formatCount(sorted[0])}`;
  const titles = [
    `Requests in flight per server, highest first (${highest})`,
    `Requests per server (${highest})`,
  ];
  pen.write(titles, 0, top - rem * 0.3, { size: 0.78, fit: width });

  const idle = open.reduce((sum, count, k) => sum + (count + state[k] === 0), 0);
  if (idle > n / 50)
    pen.write(`${formatCount(idle)} idle`, width, baseline - rem * 0.45, { align: 'right' });
}

/**
 * Draws the servers as a grid of tiles. If a tile covers several servers, it shows the busiest, so
 * that a single hot server stays visible.
 *
 * Returns the functions `serversAt(x, y)` and `centerOf(k)`.
 */
function drawTiles(pen, animation, index, i, top, height, selection) {
  const { width } = pen;
  const { rem } = pen.theme;
  const { frames, hue, servers, slots } = animation.sides[index];
  const { open, state } = frames[i];

  const perTile = roundUpNice((servers * 25) / (width * height));
  const tiles = Math.ceil(servers / perTile);
  // Rows are a multiple of ten long, so that a server is easy to find by its number.
  let columns = Math.ceil(Math.sqrt((tiles * width) / height / 1.6) / 10) * 10;
  while (((Math.ceil(tiles / columns) * width) / columns) * 0.6 > height) columns += 10;
  const rows = Math.ceil(tiles / columns);
  const cellWidth = width / columns;
  const cellHeight = Math.min(cellWidth * 1.7, height / rows);

  const gap = cellWidth > 9 ? 1.5 : 0.5;
  const shades = Array.from({ length: 10 }, () => new Path2D());
  const absentTiles = new Path2D();
  const selectedTiles = new Path2D();
  const crosses = [];
  const failing = failingServers(animation, animation.sides[index], i);
  const centerOf = server => {
    const tile = Math.floor(server / perTile);
    return [
      ((tile % columns) + 0.5) * cellWidth,
      top + (Math.floor(tile / columns) + 0.5) * cellHeight,
    ];
  };

  for (let tile = 0; tile < tiles; tile++) {
    const x = (tile % columns) * cellWidth;
    const y = top + Math.floor(tile / columns) * cellHeight;
    const end = Math.min(servers, (tile + 1) * perTile);
    let shade = 0;
    let absent = 0;
    let hasFailure = false;
    for (let server = tile * perTile; server < end; server++) {
      // Four shades cover a load of up to 1, and five more a load of up to 5.
      const load = open[server] / slots[server];
      shade = Math.max(shade, Math.ceil(load <= 1 ? load * 4 : Math.min(9, 4 + load)));
      if (state[server] === ABSENT) absent++;
      hasFailure ||= failing.has(server);
    }

    if (tile * perTile <= selection[1] && end > selection[0])
      selectedTiles.rect(x, y, cellWidth - gap, cellHeight - gap);
    if (hasFailure) crosses.push(centerOf(tile * perTile));
    else if (absent * 2 > perTile)
      absentTiles.rect(x + 1, y + 1, cellWidth - gap - 1, cellHeight - gap - 1);
    else shades[shade].rect(x, y, cellWidth - gap, cellHeight - gap);
  }

  shades.forEach((path, shade) => {
    if (shade === 0) pen.fill('faint', path);
    else pen.fill(hue, path, 0.1 + shade * 0.1);
  });
  pen.outline('line', absentTiles);
  // A few failures must stand out among thousands of tiles.
  const crossScale = Math.max(
    Math.min(cellWidth, cellHeight) / 10,
    1.3 * weightOf(crosses.length, 3),
  );
  pen.stamp('dot', 'page', crosses, crossScale * 2.2);
  pen.stamp('cross', 'red', crosses, crossScale);
  pen.outline('ink', selectedTiles);
  pen.write(
    perTile > 1 ? `Each tile shows the most loaded of ${perTile} servers` : 'One tile per server',
    0,
    top + rows * cellHeight + rem * 0.9,
    { size: 0.78 },
  );

  const serversAt = (x, y) => {
    const row = clamp(0, Math.floor((y - top) / cellHeight), rows - 1);
    const column = clamp(0, Math.floor(x / cellWidth), columns - 1);
    const first = Math.min(servers - 1, (row * columns + column) * perTile);
    return [first, Math.min(servers, first + perTile) - 1];
  };
  return { serversAt, centerOf };
}
