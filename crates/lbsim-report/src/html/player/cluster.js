// Draws the load balancers of one side: the nodes, their messages, and the view of one node.
//
// Every mark is a message that the simulation recorded. Only its time in transit is stretched: a
// real one takes about a millisecond, which is too short to see.
'use strict';

/** The kinds of messages in a frame. */
const [ATTEMPT, FAILURE, HEARTBEAT, GOSSIP, DOWN_REPORT, HEALTH_CHECK] = [0, 1, 2, 3, 4, 5];
/** The shortest time for which a message is visible, in seconds of the viewer's time. */
const SERVER_TRANSIT_S = 0.8;
const NODE_TRANSIT_S = 0.5;
/**
 * For each kind of message, its `transit_s`, and the most `marks` that a side shows at one time on
 * average. With more, the eye cannot follow a single mark. Failures are sampled like attempts.
 */
const MESSAGE_KINDS = Object.assign([], {
  [ATTEMPT]: { transit_s: SERVER_TRANSIT_S, marks: 12 },
  [FAILURE]: { transit_s: SERVER_TRANSIT_S },
  [HEARTBEAT]: { transit_s: SERVER_TRANSIT_S, marks: 10 },
  [GOSSIP]: { transit_s: NODE_TRANSIT_S, marks: 10 },
  [DOWN_REPORT]: { transit_s: NODE_TRANSIT_S, marks: Infinity },
  [HEALTH_CHECK]: { transit_s: SERVER_TRANSIT_S, marks: 6 },
});
/** The `node` of a heartbeat that the registry receives. */
const REGISTRY = 0xffff;
/** What a node believes about a server. The other status is 0, for a server that has room. */
const [BELIEVED_DOWN, UNUSED, FULL] = [1, 2, 3];
/** The share of its time that a message takes to cross the lane above the queues. */
const LANE_TIME = 0.7;
/** The longest delay of a message that is drawn in full, in simulated seconds. */
const MAX_DELAY_S = 5;
/** More messages of one kind get fainter or smaller, so that the others stay visible. */
const MAX_BOLD_MESSAGES = 12;
const MAX_BOLD_FAILURES = 60;

const nodeName = node => `LB\u00a0${node}`;

/** Says how many load balancers are drawn in frame `i`, unless all are. */
function describeDrawnNodes({ sides }, i) {
  const side = sides.find(side => side.nodes > side.frames[i].nodes.length);
  if (!side) return '';
  return `${side.frames[i].nodes.length} of ${formatCount(side.nodes)} load balancers are drawn. `;
}

/** Describes the view of a node in frame `i`, for the line below the sides. */
function describeView({ sides }, i, node) {
  const side = sides.find(side => side.frames[i].nodes[node]);
  const name = nodeName(node);
  if (!side) return 'Select a load balancer (LB) to see its view of the servers.';
  if (!side.frames[i].nodes[node].isRunning) return `${name} is not running, and has no view.`;

  const withNode = sides.filter(({ frames }) => frames[i].nodes[node]);
  const ages = withNode.flatMap(({ frames }) => frames[i].nodes[node].age_ms ?? []);
  if (!ages.length)
    return `${name} has no load reports, and counts only the requests that it has sent.`;

  const isPartial = withNode.some(
    ({ sharing }) => !['broadcast', 'gossip', 'none'].includes(sharing),
  );
  const range = [Math.min(...ages), Math.max(...ages)].map(ms =>
    formatDuration(+ms.toPrecision(1)),
  );
  const age = [...new Set(range)].join(' to ');
  const blind = withNode.find(side => !side.counts_queue);
  return (
    `${name} has load reports${isPartial ? ' from some servers' : ''}, on average ${age} old.` +
    (blind ? ` ${blind.policy} ignores their queues.` : '')
  );
}

/**
 * Returns the `boxes` of the recorded nodes, with one more for all the others, and the box of the
 * `registry` if the side has one. Above them is room for gossip and failed requests.
 */
function layoutNodes({ width, theme: { rem } }, { sides }, side, i) {
  const recorded = side.frames[i].nodes.length;
  const count = recorded + (side.nodes > recorded);
  // The registry takes the place of two nodes.
  const places = count + (side.has_registry ? 2 : 0);
  const pitch = Math.min(width / places, rem * 12);

  // All sides get the same room, because the scale of the queues depends on what is left.
  const hasArcs = sides.some(side => side.hasGossip || side.has_registry);
  const y = hasArcs ? clamp(rem * 1.6, width * 0.07, rem * 4) : rem * 1.1;

  const boxAt = (place, maxWidth) => {
    const center = width / 2 + (place - (places - 1) / 2) * pitch;
    const boxWidth = Math.min(maxWidth - 3, rem * 7);
    return { x: center - boxWidth / 2, y, width: boxWidth, height: rem * 2, center };
  };
  return {
    boxes: Array.from({ length: count }, (_, node) => boxAt(node, pitch)),
    registry: side.has_registry && boxAt(count + 0.6, 1.8 * pitch),
  };
}

/** The look of a box whose node or registry has crashed. */
const CRASHED = { notes: ['✕ crashed', '✕'], edge: 'red', text: 'red', halo: 4 };

/** Draws a box. `title` and `notes` are alternative texts, from long to short. */
function drawBox(pen, { x, y, width, height, center }, look) {
  const { title, notes = [], fill = 'raised', edge = 'soft', text = 'ink', halo } = look;
  const { rem } = pen.theme;
  const box = new Path2D();
  box.roundRect(x + 0.5, y + 0.5, width - 1, height - 1, 5);
  pen.fill(fill, box);
  if (edge === 'red') pen.hatch(box);
  pen.outline(edge, box);

  const style = { align: 'center', fit: width - 4, halo, color: text };
  pen.write(title, center, y + rem * (notes.length ? 0.88 : 1.3), { ...style, weight: 650 });
  if (notes.length) pen.write(notes, center, y + rem * 1.7, { ...style, size: 0.72 });
}

/** Draws the registry and, while it is up, the paths on which it publishes changes of status. */
function drawRegistry(pen, { events, step_s }, i, registry, boxes) {
  const title = ['Registry'];
  const time_s = (i + 1) * step_s;
  if (events.some(event => event.kind === 'registry_crash' && isActive(event, time_s)))
    return drawBox(pen, registry, { title, ...CRASHED });

  const arcs = new Path2D();
  for (const box of boxes) addArc(pen, arcs, registry, box);
  pen.context.setLineDash([3, 3]);
  pen.outline('control', arcs, 1, 0.5);
  pen.context.setLineDash([]);
  drawBox(pen, registry, { title, edge: 'control', text: 'control' });
}

/** Draws the nodes. A node that believes servers to be down says so. */
function drawNodes(pen, { events, step_s }, side, i, boxes, selectedNode) {
  const { nodes } = side.frames[i];
  const joins = events.filter(event => event.kind === 'balancer_join' && event.from_s > i * step_s);
  const notStarted = joins.flatMap(event => expandIds(event.ids));
  boxes.forEach((box, id) => {
    const node = nodes[id];
    const others = formatCount(side.nodes - nodes.length);
    const look = { title: [nodeName(id), id] };
    if (!node)
      Object.assign(look, { title: [`${others} more`, `+${others}`], edge: 'line', text: 'soft' });
    else if (!node.isRunning && notStarted.includes(id))
      Object.assign(look, { notes: ['not started', 'off'], edge: 'line', text: 'soft' });
    else if (!node.isRunning) Object.assign(look, CRASHED);
    else {
      look.notes = describeBelievedDown(side, node);
      if (node.believedDown) look.fill = 'control-pale';
      if (id === selectedNode) Object.assign(look, { fill: 'ink', text: 'page' });
    }
    drawBox(pen, box, look);
  });
}

/** Returns labels, from long to short, for the servers that a node believes to be down, if any. */
function describeBelievedDown({ servers, view_stride }, { believedDown, status }) {
  if (!believedDown) return [];
  if (believedDown > 1 || view_stride > 1) {
    const count = formatCount(believedDown);
    return [
      `${count} server${believedDown > 1 ? 's' : ''} down`,
      `sees ${count} down`,
      `${count} down`,
    ];
  }
  const server = Array.from({ length: servers }, (_, k) => status(k)).indexOf(BELIEVED_DOWN);
  return [`server ${server} down`, `#${server} down`];
}

/** Returns the opacity or the relative size for `count` marks. It is 1 for up to `bold` marks. */
const weightOf = (count, bold) => clamp(0.3, Math.sqrt(bold / count), 1);

/** Maps `n` to a number between 0 and 1 that looks random. It keeps marks from overlapping. */
const pseudoRandom = n => Math.abs(Math.sin(n * 12.9898) * 43758.5453) % 1;

/** Returns how many recorded messages of a kind are in transit on average, for each of its `marks`. */
function messagesPerMark({ end_s }, { messageCounts }, kind, speed) {
  const { transit_s, marks } = MESSAGE_KINDS[kind];
  return ((messageCounts[kind] / end_s) * transit_s * speed) / marks;
}

/** Returns the number of attempts for which one dot stands, on all sides. */
function requestsPerDot(animation, speed) {
  const needed = animation.sides.map(side => {
    const { attemptsPerMessage } = side.frames[0];
    const perMark = attemptsPerMessage * messagesPerMark(animation, side, ATTEMPT, speed);
    return Math.max(attemptsPerMessage, roundUpNice(perMark));
  });
  return Math.max(...needed);
}

/**
 * Returns a sample of the messages that are in transit at time `t`, each with its `progress` from 0
 * to 1. A message arrives when it takes effect. A failure leaves its server when the attempt has
 * landed.
 */
function messagesInTransit(animation, side, t, speed) {
  const { frames, maxDelay_s } = side;
  const longest_s = SERVER_TRANSIT_S * speed + Math.min(maxDelay_s, MAX_DELAY_S);
  const last = animation.frame(t + longest_s) + 2;
  const inTransit = [];
  const drawnShares = MESSAGE_KINDS.map((_, kind) =>
    kind === ATTEMPT || kind === FAILURE
      ? frames[0].attemptsPerMessage / requestsPerDot(animation, speed)
      : 1 / messagesPerMark(animation, side, kind, speed),
  );

  for (let i = animation.frame(t - longest_s); i <= last && i < animation.framesLoaded; i++) {
    frames[i].messages().forEach((message, nth) => {
      // The copies of a heartbeat are drawn together, or not at all.
      const identity = message.kind === HEARTBEAT ? message.peer + message.time : nth;
      if (pseudoRandom(i * 613 + identity + 1) >= drawnShares[message.kind]) return;

      const delay_s = Math.min(message.delay_s, MAX_DELAY_S);
      // An attempt is recorded when it is sent, and any other message when it arrives.
      const remaining_s = message.kind === ATTEMPT ? delay_s : 0;
      const at_s = (i + message.time) * animation.step_s + remaining_s;
      const length_s = Math.max(
        MESSAGE_KINDS[message.kind].transit_s * speed + remaining_s,
        delay_s,
      );
      const progress = (t - at_s) / length_s + (message.kind === FAILURE ? 0 : 1);
      if (progress > 0 && progress < 1) inTransit.push({ ...message, progress });
    });
  }
  return inTransit;
}

/**
 * Draws the messages in transit. To keep clear of the queues, a message moves sideways only in the
 * lane between the `boxes` and `laneBottom`. `serverPoint(k)` returns where it meets server `k`.
 */
function drawMessages(
  pen,
  animation,
  side,
  { boxes, registry, laneBottom, serverPoint },
  { t, speed },
) {
  const messages = messagesInTransit(animation, side, t, speed);
  const boxOf = node => boxes[Math.min(node, boxes.length - 1)];
  const scale = pen.theme.rem / 15;

  const pointOf = ({ kind, node, peer }, progress) => {
    const { center, y, height } = kind === HEARTBEAT && node === REGISTRY ? registry : boxOf(node);
    const [x, top] = serverPoint(peer);
    const share = kind === ATTEMPT || kind === HEALTH_CHECK ? progress : 1 - progress;
    if (share > LANE_TIME)
      return [x, laneBottom + ((top - laneBottom) * (share - LANE_TIME)) / (1 - LANE_TIME)];
    // The sideways movement slows down, so that the path has no corner.
    const down = share / LANE_TIME;
    return [x + (center - x) * (1 - down) ** 2, y + height + (laneBottom - y - height) * down];
  };

  const ofKind = kind => messages.filter(message => message.kind === kind);
  const pointsOf = kind => ofKind(kind).map(message => pointOf(message, message.progress));
  const drawTrails = (kind, color) => {
    const trails = new Path2D();
    for (const message of ofKind(kind)) {
      trails.moveTo(...pointOf(message, message.progress));
      for (const lag of [0.04, 0.08, 0.12, 0.16])
        trails.lineTo(...pointOf(message, Math.max(0, message.progress - lag)));
    }
    pen.outline(color, trails);
  };

  drawTrails(ATTEMPT, `${side.hue}-pale`);
  drawTrails(HEARTBEAT, 'control-pale');
  drawTrails(HEALTH_CHECK, 'control-pale');
  pen.stamp('dot', side.hue, pointsOf(ATTEMPT), 0.85 * scale);
  pen.stamp('heart', 'control', pointsOf(HEARTBEAT), 0.85 * scale, 0.8);
  pen.stamp('ring', 'control', pointsOf(HEALTH_CHECK), 0.8 * scale, 0.8);
  drawCrosses(pen, pointsOf(FAILURE), 0.85 * scale);
  drawGossip(pen, ofKind(GOSSIP), boxOf, { shape: 'diamond', color: 'control', size: 0.8 * scale });
  drawGossip(pen, ofKind(DOWN_REPORT), boxOf, { shape: 'alert', color: 'red', size: 1.7 * scale });
  drawFailedRequests(pen, animation, side, boxes, t, speed);
}

/** Adds an arc above two boxes to `path`. Returns a function from a progress to its point on the arc. */
function addArc(pen, path, { center: from, y }, { center: to }) {
  const rise = (y - 8) * (0.45 + 0.55 * Math.sqrt(Math.abs(to - from) / pen.width));
  path.moveTo(from, y);
  path.quadraticCurveTo((from + to) / 2, y - 2 * rise, to, y);
  return progress => [from + (to - from) * progress, y - 4 * rise * progress * (1 - progress)];
}

/** Draws messages between nodes on arcs above them. */
function drawGossip(pen, messages, boxOf, { shape, color, size }) {
  const arcs = new Path2D();
  const points = messages.map(({ node, peer, progress }) =>
    addArc(pen, arcs, boxOf(peer), boxOf(node))(progress),
  );
  const weight = weightOf(points.length, MAX_BOLD_MESSAGES);
  pen.outline(color, arcs, size, 0.35 * weight);
  pen.stamp(shape, color, points, size * Math.max(0.6, weight), weight);
}

/** Draws the requests that failed for their clients, as crosses that rise from their nodes. */
function drawFailedRequests(pen, animation, { frames }, boxes, t, speed) {
  const length_s = NODE_TRANSIT_S * speed;
  const points = [];
  for (let i = animation.frame(t - length_s); i <= animation.frame(t); i++) {
    frames[i].failureMarks.forEach((count, node) => {
      for (let nth = 0; nth < count && boxes[node]; nth++) {
        const { x, y, width } = boxes[node];
        const spread = pseudoRandom(i * 31 + node * 7 + nth);
        const progress = (t - (i + 1) * animation.step_s) / length_s;
        if (progress >= 0 && progress < 1)
          points.push([x + width * spread, y - 5 - (y - 10) * progress]);
      }
    });
  }
  drawCrosses(pen, points, pen.theme.rem / 15);
}

function drawCrosses(pen, points, size) {
  pen.stamp(
    'cross',
    'red',
    points,
    size * Math.max(0.55, weightOf(points.length, MAX_BOLD_FAILURES)),
  );
}

/** The height of the rows of a view, and the width of their labels, in rem. */
const VIEW_HEIGHT = 3.9;
const VIEW_LABEL_WIDTH = 4.6;

/**
 * Returns what a node believes about the server at position `n` of its view. A view without queues
 * says no more about a server at its capacity than that it `isFull`.
 */
const believedState = ({ counts_queue }, { load, status }, n) => ({
  load: load(n),
  isFull: !counts_queue && status(n) === FULL,
  isDown: status(n) === BELIEVED_DOWN,
  isUnused: status(n) === UNUSED,
});

/**
 * Returns the `actual` and the `believed` state of each server in the view of a node. The view
 * `isWrong` if it is wrong about whether the server is up (`isStatusWrong`), or if the load that the
 * policy counts is off by a factor of two and by the server's whole capacity.
 */
function compareView(animation, side, i, node) {
  const { open, queued, state, nodes } = side.frames[i];
  const failing = failingServers(animation, side, i);
  return Array.from({ length: Math.ceil(side.servers / side.view_stride) }, (_, n) => {
    const k = n * side.view_stride;
    const actual = {
      inService: open[k] - queued[k],
      queued: queued[k],
      isDown: failing.has(k),
      isUnused: state[k] === ABSENT,
    };
    const believed = believedState(side, nodes[node], n);

    const counted = side.counts_queue ? open[k] : actual.inService;
    // The node's own requests can take the estimate of a full server beyond its capacity.
    const estimate = believed.isFull ? Math.min(believed.load, side.slots[k]) : believed.load;
    const tolerance = Math.max(side.slots[k], Math.min(counted, estimate));
    // A server that a restart has stopped is absent, and a node is right to believe it to be down.
    const isUnavailable = actual.isDown || actual.isUnused;
    const isStatusWrong = isUnavailable !== believed.isDown;
    const isFar = !isUnavailable && Math.abs(counted - estimate) >= tolerance;
    const isWrong = nodes[node].isRunning && !believed.isUnused && (isStatusWrong || isFar);
    return { actual, believed, isWrong, isStatusWrong };
  });
}

/**
 * Draws rows at `top` that compare the requests at each server with what a node believes, and
 * highlights where the node is wrong. If numbers do not fit, the rows have bars of up to `maxLoad`.
 *
 * Returns `hasFullBars`, as `drawFleet` does.
 */
function drawView(pen, animation, side, i, node, top, maxLoad) {
  const { rem } = pen.theme;
  const cells = compareView(animation, side, i, node);
  const pitch = pen.width / cells.length;
  const fitsNumbers = pitch > rem * 0.52 * String(Math.max(10, maxLoad)).length;

  const labels = [
    ...(fitsNumbers ? [['Queued'], ['In service']] : [['Actual load', 'Actual']]),
    [`${nodeName(node)} view`, 'View'],
  ];
  const viewRow = labels.length - 1;
  const rowHeight = (rem * VIEW_HEIGHT - 2) / labels.length;
  const firstCounted = fitsNumbers && !side.counts_queue ? 1 : 0;
  const middleOf = row => top + (row + 0.5) * rowHeight;

  cells.forEach(({ actual, believed, isWrong, isStatusWrong }, column) => {
    const x = (column + 0.5) * pitch;
    if (isWrong) {
      const frame = new Path2D();
      const y = top + firstCounted * rowHeight;
      frame.roundRect(
        column * pitch + 1,
        y,
        pitch - 2,
        (labels.length - firstCounted) * rowHeight,
        4,
      );
      if (isStatusWrong) pen.fill('red-pale', frame, 0.7);
      // A bar would be invisible in front of its own color.
      else if (fitsNumbers) pen.fill(`${side.hue}-pale`, frame, 0.7);
      else pen.fill('line', frame, 0.7);
    }

    const writeCell = (text, row) =>
      pen.write(text, x, middleOf(row) + rem * 0.3, {
        align: 'center',
        color: row < firstCounted ? 'soft' : 'ink',
        size: pitch > rem * 2 ? 0.9 : 0.75,
        weight: isWrong && row >= firstCounted ? 700 : 400,
        fit: pitch - 3,
      });
    const heightOf = load => Math.round((rowHeight - 3) * Math.min(1, load / maxLoad));
    /** Draws the part of a bar between two loads. */
    const bar = (color, from, to, row) => {
      const y = Math.round(top + (row + 1) * rowHeight) - 1 - heightOf(to);
      pen.bar(color, x - pitch * 0.35, y, pitch * 0.7, heightOf(to) - heightOf(from));
    };
    /** Marks a server that has no load to show, and returns whether it is one. */
    const markUnavailable = ({ isUnused, isDown }, row) => {
      if (isUnused) pen.bar('line', x - pitch / 4, middleOf(row), pitch / 2, 1);
      else if (isDown) pen.stamp('cross', 'red', [[x, middleOf(row)]], clamp(0.5, pitch / 11, 1.1));
      return isUnused || isDown;
    };

    if (!markUnavailable(actual, viewRow - 1)) {
      if (fitsNumbers) [actual.queued, actual.inService].forEach(writeCell);
      else {
        bar(`${side.hue}-pale`, 0, actual.inService, 0);
        bar(side.hue, actual.inService, actual.inService + actual.queued, 0);
      }
    }

    if (!side.frames[i].nodes[node].isRunning || markUnavailable(believed, viewRow)) return;
    if (fitsNumbers) writeCell(believed.isFull ? 'full' : believed.load, viewRow);
    else bar(believed.isFull ? 'ink' : 'muted', 0, believed.load, viewRow);
  });

  const margin = rem * VIEW_LABEL_WIDTH;
  pen.bar('line', -margin, top + viewRow * rowHeight, pen.width + margin, 1);
  labels.forEach((label, row) =>
    pen.write(label, -margin, middleOf(row) + rem * 0.3, {
      size: 0.78,
      color: row < firstCounted ? 'soft' : 'ink',
      fit: margin - 2,
    }),
  );
  return { hasFullBars: !fitsNumbers && !side.counts_queue };
}
