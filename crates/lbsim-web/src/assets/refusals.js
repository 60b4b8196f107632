// Finds the controls that cannot apply to the scenario. The program tries the change of each control,
// and the first error of a change is the reason why its control is disabled.
'use strict';

/** A check waits for this time, so that dragging a slider does not start one at every step. */
const CHECK_DELAY_MS = 100;

/** Turns a message of the program into a sentence. */
const formatRefusal = message =>
  `Not available: ${message.replaceAll('`', '')}${message.endsWith('?') ? '' : '.'}`;

/**
 * Resolves to the reason why each of `changes` is impossible, or `null` for a possible one. A change
 * has `edits`, or a `refusal` if the page already knows that reason.
 */
async function findRefusals(changes, signal) {
  const open = changes.filter(({ refusal }) => !refusal);
  const body = JSON.stringify({ toml: current.toml, changes: open.map(({ edits }) => edits) });
  const messages = await (await callApi('/check', body, signal)).json();
  return changes.map(change => {
    const message = messages[open.indexOf(change)];
    return change.refusal ?? (message ? formatRefusal(message) : null);
  });
}

/**
 * Returns a function that passes the refusals of `listChanges()` to `showRefusals`. A call cancels the
 * call before it.
 */
function createCheck(listChanges, showRefusals) {
  let abort;
  return async (delay_ms = CHECK_DELAY_MS) => {
    abort?.abort();
    const { signal } = (abort = new AbortController());
    await new Promise(resolve => setTimeout(resolve, delay_ms));
    const checked = current;
    if (signal.aborted || isStory() || checked.toml === null) return;

    // If the program does not respond, the use of a control reports that.
    const refusals = await findRefusals(listChanges(), signal).catch(() => null);
    if (refusals && !signal.aborted && checked === current) showRefusals(refusals);
  };
}

/** Disables each of `buttons` that has a refusal. Returns a paragraph for each distinct reason. */
function disableRefused(buttons, refusals) {
  buttons.forEach((button, index) => {
    button.disabled = Boolean(refusals[index]);
    button.title = refusals[index] ?? '';
  });

  const refused = buttons.filter(button => button.disabled);
  return [...Map.groupBy(refused, button => button.title)].map(([reason, group]) => {
    const names = group.map(button => button.textContent).join(', ');
    return createElement('p', {}, group.length === buttons.length ? reason : `${names}. ${reason}`);
  });
}
