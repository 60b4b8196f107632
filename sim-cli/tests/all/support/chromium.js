// The functions that `chromium.rs` calls in a page. It adds this script to every page that it opens.
/* global axe */
'use strict';

const POLL_INTERVAL_MS = 20;
const MAX_POLLS = 3000;

/** Resolves to the first truthy result of `evaluate()`. Throws after at least a minute without one. */
async function pollUntilTruthy(evaluate) {
  for (let poll = 0; poll < MAX_POLLS; poll++) {
    const value = evaluate();
    if (value) return value;
    await new Promise(resolve => setTimeout(resolve, POLL_INTERVAL_MS));
  }
  throw new Error('the condition stays false');
}

/** Resolves once the page has been laid out, has reacted to its new size, and has been drawn. */
async function waitForDrawing() {
  for (let refresh = 0; refresh < 3; refresh++) await new Promise(requestAnimationFrame);
}

/** Opens all folded parts of a report, and waits until its animation plays, if it has one. */
async function unfoldReport() {
  for (const details of document.querySelectorAll('details')) details.open = true;

  const stage = document.querySelector('.stage');
  if (!stage) return;
  stage.scrollIntoView();
  await pollUntilTruthy(() => document.querySelector('.side'));
}

/** Lists each rule of axe-core that the page violates, with the first element that violates it. */
async function listAccessibilityViolations() {
  const { violations } = await axe.run();
  return violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`);
}
