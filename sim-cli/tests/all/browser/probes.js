// The functions with which the browser tests operate and measure a page. `start_browser` adds this
// script to every page, so it shares its global scope with the scripts of the web UI or of a report.
'use strict';

// ---- Elements -----------------------------------------------------------------------------------

const findOne = selector => document.querySelector(selector);
const findAll = selector => [...document.querySelectorAll(selector)];
const findVisible = selector => findAll(selector).filter(element => element.checkVisibility());
const textsOf = selector => findAll(selector).map(element => element.textContent);
const boxOf = element => element.getBoundingClientRect();

function centerOf(selector) {
  const { x, y, width, height } = boxOf(findOne(selector));
  return { x: x + width / 2, y: y + height / 2 };
}

/** Returns whether the box of `element` overlaps that of any other of `elements`. */
function overlapsAnother(element, elements) {
  const { left, right, top, bottom } = boxOf(element);
  const otherBoxes = elements.filter(other => other !== element).map(boxOf);
  return otherBoxes.some(
    other => other.left < right && left < other.right && other.top < bottom && top < other.bottom,
  );
}

function scrollsSideways() {
  const { scrollWidth, clientWidth } = document.documentElement;
  return scrollWidth > clientWidth;
}

// ---- Operating the web UI -----------------------------------------------------------------------

/** Returns whether the page has started, and shows an animation. */
const isAnimating = () => typeof player === 'object' && Boolean(player.animation);
/** Returns whether the page shows the animation of its text, or why it cannot. */
const hasStarted = () =>
  document.readyState === 'complete' && (isAnimating() || scenarioErrors.length > 0);
/** Returns whether the latest animation is complete, and no other is requested. */
const isSettled = () => typeof animation === 'object' && animation.results && !isRequesting;
/** Returns whether a step of the tour, counted from 0, is shown with its complete animation. */
const showsStep = step =>
  story && story.title === tour[step].title && !isRequesting && player.animation?.results;

function pauseAt(t) {
  player.play(false);
  player.seek(t);
}

/** Draws the moment `t` without waiting for the next screen refresh. */
function drawAt(t) {
  player.seek(t);
  player.draw(0);
}

function textAt(t, selector) {
  drawAt(t);
  return findOne(selector).textContent;
}

/** Replaces the scenario in the editor with `change(text)`, as if the user had typed that. */
function editScenario(change) {
  setEditorText(change(editorText()));
  submitEditorText();
}

function pressNext() {
  findAll('#next > *')
    .find(button => button.offsetWidth)
    .click();
}

function searchPolicies(text) {
  choosePolicy(0);
  $('#choose input').value = text;
  $('#choose input').oninput();
}

/** Returns the `<label>` element of the slider that `SLIDERS` calls `name`. */
function findSlider(name) {
  return $('#sliders').children[SLIDERS.findIndex(({ label }) => label === name)];
}

const noteOfSlider = name => findSlider(name).querySelector('small').textContent;

/** Moves the enabled slider with the accessible name `name` by a number of positions. */
function moveSliderBy(name, steps) {
  const slider = $(`input[aria-label="${name}"]:enabled`);
  slider.stepUp(steps);
  slider.oninput();
}

const listPoliciesNotFoundByName = () =>
  policies.filter(policy => rankEntries(policies, policy.name.split('_'))[0] !== policy);

/** Clicks Save, Copy and Copy link. Resolves to the `name` of the file, and to the text that each gives. */
async function readExports() {
  const clipboard = [];
  let file;
  navigator.clipboard.writeText = async text => clipboard.push(text);
  URL.createObjectURL = blob => (file = blob);
  HTMLAnchorElement.prototype.click = () => {};

  for (const button of ['#save', '#copy', '#link']) await $(button).onclick();
  const { toml: linked } = await decodeState(clipboard[1].split(/[#.]/).at(-1));
  return { name: file.name, saved: await file.text(), copied: clipboard[0], linked };
}

/** Plays a choice of the tour's step to its end. Resolves to a list of what is wrong. */
async function playChoice(index) {
  const before = animation;
  const { name, sides = story.sides } = story.choices[index];
  $('#try .choice').children[index].click();
  player.play(false);
  await pollUntilTruthy(() => !isRequesting && (animation === before || animation?.results));

  const problems = [];
  const shown = animation?.sides.map(({ policy }) => policy);
  if (animation === before || `${shown}` !== `${sides}`) problems.push($('#notice').textContent);

  // A step whose choices have their own policies names them, as in "NGINX and Envoy".
  const conclusion = $('#learned').textContent;
  const hasOwnSides = story.choices.some(choice => choice.sides);
  if (hasOwnSides && !name.split(' and ').every(proxy => conclusion.includes(proxy)))
    problems.push(conclusion);
  return problems;
}

/** Returns the numbers in the sentence above the animation, with spaces between them. */
function readSentenceNumbers() {
  const numbers = $('.sentence').textContent.match(/\b\d+(,\d{3})*/g) ?? [];
  return numbers.join(' ').replaceAll(',', '');
}

/** Plays at `from` and then at `to`, with no real time in between. Returns the sentence. */
function readSentenceAfterJump(from, to) {
  player.play(true);
  for (const t of [from, to]) {
    player.t = t;
    player.draw(player.lastTextUpdate ?? 1);
  }
  return $('.sentence').textContent;
}

const readCountersOfFirstSide = () => textsOf('.side:first-child dd');
const frameOfFirstSide = t => animation.sides[0].frames[animation.frame(t)];

/** Resolves to whether the page accepts a link with these `sides`. */
async function acceptsLinkWith(sides) {
  try {
    await decodeState(await encodeState({ toml: '', sides }));
    return true;
  } catch {
    return false;
  }
}

// ---- All controls -------------------------------------------------------------------------------

/** Whether each control that `tryAllControls` has seen was ever enabled, by its name. */
const wasEnabled = new Map();
const listNeverEnabled = () => [...wasEnabled.keys()].filter(name => !wasEnabled.get(name));

/** Lets the page read only the header of each animation, and check controls only when a test says so. */
function readOnlyHeaders() {
  player.animation = null;
  stopRun();
  player.show = async source => {
    const reader = new StreamReader(source);
    const header = new AnimationData(JSON.parse(await reader.line()));
    reader.stream.cancel();
    return Object.assign(header, { shown: Promise.resolve(), complete: new Promise(() => {}) });
  };
  window.showControls = () => SLIDERS.forEach(syncSlider);
}

/** Resolves once the page has no request in flight. */
async function finishRequests() {
  while (isRequesting) await new Promise(resolve => scheduler.postTask(resolve, { delay: 1 }));
}

/** Returns each slider and button that changes the scenario, with its `name`, its `reason` and a way to `use` it. */
function listControls() {
  const sliders = SLIDERS.map(({ label: name }) => {
    const element = findSlider(name).lastChild;
    const { position, refusals } = sliderStates.get(SLIDERS.find(({ label }) => label === name));
    const isLast = refusals.slice(position + 1).every(Boolean);
    const use = () => moveSliderBy(element.ariaLabel, isLast ? -1 : 1);
    return { name, element, reason: noteOfSlider(name), use };
  });
  const buttons = findAll('#sharing button, [id$=-faults] button').map(element => ({
    name: `${element.closest('[id]').id.replace('-faults', '')} ${element.textContent}`,
    element,
    reason: element.title,
    use: () => element.click(),
  }));
  return [...sliders, ...buttons];
}

/**
 * Opens a scenario, and uses each of its controls and each fault's dialog. Resolves to the names of the
 * `disabled` controls, and to a list of `problems`.
 */
async function tryAllControls(toml) {
  const problems = [];
  const disabled = [];
  openScenario(toml, []);
  await finishRequests();
  if (current.toml !== toml) return { problems: scenarioErrors, disabled };
  player.t = 0;
  await checkControls(0);
  const opened = { animation, current };

  /** Calls `use`, and returns the text after it. The page then goes back to the opened scenario. */
  const tryChange = async (name, use) => {
    await use();
    await finishRequests();
    const text = editorText();
    const error = $('#notice').textContent || ($('#fault').open && $('#fault-error').textContent);
    if (error) problems.push(`${name}: ${error}`);

    for (const dialog of findAll('dialog')) dialog.close();
    notify('');
    ({ animation, current } = opened);
    setEditorText(toml);
    showControls();
    return text;
  };

  showSharing();
  for (const { name, element, reason, use } of listControls()) {
    wasEnabled.set(name, wasEnabled.get(name) || !element.disabled);
    if (element.disabled) {
      disabled.push(name);
      if (!reason) problems.push(`${name} is disabled without a reason`);
    } else if (((await tryChange(name, use)) === toml) !== (element.ariaPressed === 'true')) {
      problems.push(`${name} changes nothing, or changes what is already selected`);
    }
  }

  for (const event of animation.events) problems.push(...(await tryDialog(event, tryChange)));
  return { problems, disabled };
}

/** Applies the dialog of a fault unchanged and with each field changed, and then deletes the fault. */
async function tryDialog(event, tryChange) {
  const problems = [];
  const toml = editorText();
  const form = $('#fault form');
  const apply = () => form.onsubmit(new Event('submit'));

  await openFault(event);
  const canDelete = !$('#delete').disabled;
  if (!canDelete && !$('#delete').title) problems.push(`${event.text}: Delete has no reason`);
  if ((await tryChange(event.text, apply)) !== toml)
    problems.push(`${event.text}: Apply changes it`);

  const readFields = () => findAll('#fault input').map(input => input.value);
  for (const input of findAll('#fault input:enabled')) {
    await tryChange(`${event.text}, ${input.name}`, async () => {
      openFault(event);
      // A slightly later start and an earlier end collide with no other fault.
      const value = Number(input.value || animation.duration_s);
      input.value = (value + (input.name === 'duration' ? -0.02 : 0.01)).toFixed(2) * 1;
      const typed = readFields();
      await apply();
      await finishRequests();

      const isSame = ({ kind, stated }) =>
        kind === event.kind && stated.index === event.stated.index;
      const changed = animation.events.find(isSame);
      if (changed && !$('#fault').open) openFault(changed);
      if (!changed || `${readFields()}` !== `${typed}`)
        problems.push(`${event.text}: not ${typed}`);
    });
  }

  if (!canDelete) return problems;
  openFault(event);
  if ((await tryChange(event.text, $('#delete').onclick)) === toml)
    problems.push(`${event.text} stays`);
  return problems;
}

// ---- Layout of the web UI -----------------------------------------------------------------------

/** Lists those of `selectors` whose element is not entirely between the top of the window and `y`. */
function listNotAbove(y, selectors) {
  return selectors.filter(selector => {
    const { top, bottom } = boxOf($(selector));
    return top < -1 || bottom > y;
  });
}

/** Returns the ID of the element that is in front at the first line of the lesson. */
function findIdInFrontOfLesson() {
  const { x, y } = boxOf($('#learned'));
  return document.elementFromPoint(x + 150, y + 9).id;
}

function precedes(first, second) {
  return $(first).compareDocumentPosition($(second)) === Node.DOCUMENT_POSITION_FOLLOWING;
}

/** Lists the labels of faults that are cut off, leave the window, or overlap another label. */
function listUnreadableFaultLabels() {
  const labels = findAll('.events > *');
  const isUnreadable = label =>
    label.scrollWidth > label.clientWidth ||
    boxOf(label).right > innerWidth ||
    overlapsAnother(label, labels);
  return labels.filter(isUnreadable).map(label => label.textContent);
}

function showsStuckCounter() {
  const label = boxOf($('.stuck dt'));
  const row = boxOf($('.side dl'));
  return $('.stuck').offsetWidth > 0 && label.right <= row.right && label.bottom <= row.bottom;
}

function areResultsBelowAnimation() {
  const results = boxOf($('#results'));
  const picture = boxOf($('#animation'));
  return results.top > picture.bottom && results.right <= picture.right;
}

/**
 * Draws every second of the animation, and its end. Lists the elements that move, and the texts that
 * do not fit into their place.
 */
function listMovedOrCut() {
  const fixed = '.side canvas, .side dt, .view button, .transport button, .line, #compared, .more';
  const texts = '.sentence, .view, .key, .side header p, dl :is(.main, .stuck), #about, #there';
  const findLaidOut = selector => findAll(selector).filter(element => element.offsetWidth);

  const places = new Map();
  const problems = new Set();
  for (let t = 0.7; t < animation.duration_s + 1; t++) {
    drawAt(t);

    for (const element of findLaidOut(fixed)) {
      const place = JSON.stringify(boxOf(element));
      if ((places.get(element) ?? place) !== place) problems.add(`moves: ${element.outerHTML}`);
      places.set(element, place);
    }

    for (const text of findLaidOut(texts)) {
      const isCut =
        text.scrollWidth > text.clientWidth || text.scrollHeight > text.clientHeight + 1;
      if (isCut) problems.add(`is cut: ${text.textContent}`);
    }
  }
  return [...problems];
}

// ---- Canvases -----------------------------------------------------------------------------------

/** Draws the moment `t`. Returns for each side the arguments of all calls to a `method` of `Pen`. */
function recordPenCalls(method, t) {
  const canvases = findAll('.side canvas');
  const calls = canvases.map(() => []);
  const original = Pen.prototype[method];

  Pen.prototype[method] = function (...values) {
    calls[canvases.indexOf(this.context.canvas)]?.push(values);
    original.apply(this, values);
  };
  drawAt(t);
  Pen.prototype[method] = original;
  return calls;
}

/** Returns the alternative texts that the first side writes at `t`, of which `first` is the first. */
function findWrittenTexts(t, first) {
  const [calls] = recordPenCalls('write', t);
  return calls.map(([texts]) => texts).find(texts => texts[0] === first);
}

/** Returns for each side the texts that are to the right of `label` at `t`. */
function readCanvasRows(t, label) {
  return recordPenCalls('write', t).map(calls => {
    const [, , labelY] = calls.find(([texts]) => texts[0] === label);
    return calls.filter(([, x, y]) => y === labelY && x > 0).map(([text]) => text);
  });
}

/** Returns `[in service, queued]` for each server of the first side, as the canvas shows it at `t`. */
function readShownLoads(t) {
  const [inService] = readCanvasRows(t, 'In service');
  const [queued] = readCanvasRows(t, 'Queued');
  return inService.map((count, k) => [count, queued[k]]);
}

/** Like `readShownLoads`, but computes the loads from the open requests and the number of `workers`. */
function computeLoads(t, workers) {
  const split = open => [Math.min(open, workers), Math.max(0, open - workers)];
  return Array.from(frameOfFirstSide(t).open, split);
}

/** Returns for each side whether the view of node 0 says "full", and whether it has a load of `min`. */
function summarizeViews(t, min) {
  const rows = readCanvasRows(t, 'LB\u00a00 view');
  return rows.map(row => [row.includes('full'), row.some(load => load >= min)]);
}

/** Returns the cell of `compareView` for a server with four workers. `believed` is the node's entry. */
function compareWithServer({ counts_queue, inService, queued, state }, believed) {
  const node = { isRunning: true, load: () => believed.load, status: () => believed.status };
  const frame = { open: [inService + queued], queued: [queued], state: [state], nodes: [node] };
  const side = { counts_queue, servers: 1, view_stride: 1, slots: [4], frames: [frame] };
  return compareView({ events: [] }, side, 0, 0)[0];
}

/** Returns whether a view with `load` labels a running server as full, and whether it is wrong. */
function judgeBelievedLoad(counts_queue, inService, queued, load) {
  const server = { counts_queue, inService, queued, state: 0 };
  const { believed, isWrong } = compareWithServer(server, { load, status: load >= 4 ? FULL : 0 });
  return [believed.isFull, isWrong];
}

/** Returns whether a view with `status` is wrong about a server that is absent. */
function isWrongAboutAbsentServer(status) {
  const server = { inService: 0, queued: 0, state: ABSENT };
  return compareWithServer(server, { load: 0, status }).isWrong;
}

/**
 * Returns the mean numbers of dots and of hearts on the first side in 50 moments, and how many of
 * these marks cover a queue.
 */
function countMarks() {
  const moments = Array.from({ length: 50 }, (_, n) => 2 + n / 2);
  const context = $('.side canvas').getContext('2d');

  const counts = { dot: 0, heart: 0, overQueue: 0 };
  for (const t of moments) {
    const [fills] = recordPenCalls('fill', t);
    const [, queues] = fills.findLast(([color]) => color === 'a');
    const [stamps] = recordPenCalls('stamp', t);

    for (const [shape, , points] of stamps) {
      if (!(shape in counts)) continue;
      counts[shape] += points.length / moments.length;
      counts.overQueue += points.filter(point => context.isPointInPath(queues, ...point)).length;
    }
  }
  return counts;
}

/** Returns for each side the height of the tallest bar of requests in service at `t`. */
function measureTallestBars(t) {
  return recordPenCalls('bar', t).map(calls => {
    const inService = calls.filter(([color]) => color.endsWith('-pale'));
    return Math.max(...inService.map(([, , , , height]) => height));
  });
}

/** Returns the shapes of the control messages that the first side shows at any of `times`, sorted. */
function listControlShapes(times) {
  const shapes = new Set();
  for (const t of times) {
    const [stamps] = recordPenCalls('stamp', t);
    for (const [shape, color, points] of stamps) {
      if (color === 'control' && points.length) shapes.add(shape);
    }
  }
  return [...shapes].sort();
}

/** Draws the moment `t` on canvases of many small sizes, with and without the view of a node. */
function drawInSmallSizes(t) {
  for (const node of [null, 0]) {
    for (const width of [0, 1, 40, 70, 200]) {
      for (const height of [0, 1, 60, 300]) {
        for (const canvas of findAll('canvas'))
          Object.assign(canvas.style, { width: `${width}px`, height: `${height}px` });
        player.selectNode(node);
        drawAt(t);
      }
    }
  }
}

/** Returns whether the line of the first side's p99 has a point at the time `t`. */
function hasP99LineAt(t) {
  const lines = [];
  const pen = new Pen($('.line canvas'), player.theme);
  pen.outline = (_, line) => lines.push(line);

  // With the same y for all values, the line is horizontal.
  const x = time_s => 10 * time_s;
  const y = () => 5;
  drawSeries(pen, animation, 0, { column: 'p99' }, animation.duration_s, x, y);
  return lines.some(line => pen.context.isPointInStroke(line, x(t), y()));
}

// ---- Reports ------------------------------------------------------------------------------------

/** Lists the main parts of a report that do not fit the window. Half of the first plot is enough. */
function listPartsBeyondWindow() {
  return ['h1', '.answer', '.checks', '.plots'].filter(selector => {
    const { right, bottom, height } = boxOf(findOne(selector));
    const mayBeHidden = selector === '.plots' ? height / 2 : 0;
    return right > innerWidth || bottom - mayBeHidden > innerHeight;
  });
}

/** Lists the cells of the answer that the last cell of their row covers. */
function listCoveredCells() {
  const isCovered = cell => boxOf(cell).right > boxOf(cell.parentElement.lastElementChild).left + 1;
  const cells = findAll('.answer td:has(+ td)');
  return cells.filter(isCovered).map(cell => cell.textContent);
}

/** Lists the visible texts that start to the left of their figure, or end outside the window. */
function listCutFigureTexts() {
  const isCut = text =>
    boxOf(text).left < boxOf(text.closest('figure')).left - 1 || boxOf(text).right > innerWidth;
  return findVisible('figure text')
    .filter(isCut)
    .map(text => text.textContent);
}

/** Lists the visible texts of the charts that overlap another text or leave their plot. */
function listUnreadableChartTexts() {
  const leavesPlot = text => {
    const { left, right, top, bottom } = boxOf(text);
    const plot = boxOf(text.ownerSVGElement);
    return left < plot.left - 1 || right > plot.right + 1 || top < plot.top || bottom > plot.bottom;
  };

  const texts = findVisible('.plots text');
  const unreadable = texts.filter(text => leavesPlot(text) || overlapsAnother(text, texts));
  return unreadable.map(text => text.textContent);
}

/** Returns whether all legends give a policy the color that its `heading` has in the animation. */
function hasColorOfLegends(heading) {
  const isOfPolicy = entry => entry.textContent.trim() === heading.textContent;
  const entries = findAll('.swatches li').filter(isOfPolicy);
  const colors = new Set(
    entries.map(entry => getComputedStyle(entry.querySelector('path')).stroke),
  );
  return colors.size === 1 && colors.has(getComputedStyle(heading, '::after').borderTopColor);
}

/** Returns the number that the tooltip shows for each line, by the name of the line. */
function readTooltip() {
  const values = {};
  for (const row of findAll('.readout:not([hidden]) tr')) {
    const [, name, value] = row.cells;
    values[name.textContent] = Number(value.textContent);
  }
  return values;
}

// ---- Website ------------------------------------------------------------------------------------

/** Resolves to the HTTP status and the digest of the animation of a scenario. */
async function digestAnimation(toml) {
  const response = await callApi('/animation', JSON.stringify({ toml }));
  const digest = await crypto.subtle.digest('SHA-256', await response.arrayBuffer());
  return { status: response.status, digest: new Uint8Array(digest).toHex() };
}

const findExample = wanted => examples.find(({ name }) => name === wanted);

/** Resolves to the comparison of the policies of a scenario. */
async function comparePolicies(toml) {
  const response = await callApi('/run', JSON.stringify({ toml }));
  return response.json();
}

/** Resolves to the addresses in the sidebar that cannot be loaded. */
async function listBrokenSidebarLinks() {
  const responses = await Promise.all(findAll('#contents a').map(({ href }) => fetch(href)));
  return responses.filter(({ ok }) => !ok).map(({ url }) => url);
}
