// Shows the results of `lbsim run` for the fleet. It runs in the background, and never blocks the
// controls.
'use strict';

let idleTimer;
let runAbort;
function stopRun() {
  clearTimeout(idleTimer);
  runAbort?.abort();
  $('#compared').hidden = true;
}

/** Simulates all replications after two seconds without a change, as `lbsim run` does. */
function scheduleRun() {
  stopRun();
  if (isStory()) return;
  idleTimer = setTimeout(async () => {
    // The pending animation will schedule the run again.
    if (isRequesting || !animation) return;
    runAbort = new AbortController();
    showRun({ text: 'Simulating…' });
    try {
      showRun(
        await (
          await callApi('/run', JSON.stringify({ toml: current.toml }), runAbort.signal)
        ).json(),
      );
    } catch (error) {
      if (error.name !== 'AbortError') showRun({ text: describeFailure(error) });
    }
  }, 2000);
}

function showRun({ errors, text = errors[0].text, rows = [], failed = [] }) {
  $('#compared').hidden = false;
  $('#warnings').textContent = [
    ...animation.warnings,
    ...failed.map(assertion => `[expect] ${assertion}`),
  ].join('\n');
  $('#ranking').replaceChildren(...withCodeSpans(text));
  $('#results').replaceChildren(...rows.map(cells => tableRow(...cells)));
  // A verdict may wrap, but a number stays with its interval.
  for (const cell of $('#results').querySelectorAll('td'))
    cell.classList.toggle('words', /^[a-z]/.test(cell.textContent));
}
