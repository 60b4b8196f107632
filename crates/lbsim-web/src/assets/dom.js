// Finds and creates the elements of the page, and shows its notices.
'use strict';

/** The time after which the confirmation of a copy disappears. */
const CONFIRMATION_MS = 4000;

const $ = selector => document.querySelector(selector);

/** Creates an element with the given properties and children. */
function createElement(name, fields = {}, ...content) {
  const created = Object.assign(document.createElement(name), fields);
  created.append(...content);
  return created;
}

/** Splits a text into DOM nodes, with the parts in backticks as `<code>`. */
const withCodeSpans = text =>
  text.split('`').map((part, index) => (index % 2 ? createElement('code', {}, part) : part));

/** Returns one `<p>` for each paragraph of a text. */
const paragraphs = text =>
  text.split('\n\n').map(paragraph => createElement('p', {}, ...withCodeSpans(paragraph)));

/** Returns a table row with a heading and cells. */
const tableRow = (heading, ...cells) =>
  createElement(
    'tr',
    {},
    createElement('th', {}, ...withBreakPoints(heading)),
    ...cells.map(cell => createElement('td', {}, cell)),
  );

/**
 * Shows a message on top of the page, so that the layout does not shift. An empty text hides it.
 */
function notify(text) {
  const notice = $('#notice');
  notice.replaceChildren(...withCodeSpans(text));
  // Reopening the popover raises it above any open dialog.
  notice.togglePopover(false);
  notice.togglePopover(Boolean(text));
  if (!player.animation && text) $('.sentence').replaceChildren(...withCodeSpans(text));
}

/** Copies a text, and then shows `message`. */
async function copyToClipboard(text, message) {
  try {
    await navigator.clipboard.writeText(text);
    notify(message);
    setTimeout(() => $('#notice').textContent === message && notify(''), CONFIRMATION_MS);
  } catch {
    notify('The browser blocked access to the clipboard.');
  }
}
