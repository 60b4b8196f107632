// Keeps the editor's text with its entry in the browser's history, so that a reload and Back restore it.
//
// The entry has the fleet as it was opened, and an `id`. Later versions go to the session storage
// under that `id`, because a browser ignores frequent updates of an entry.
'use strict';

/** Returns the `toml`, `sides`, time `t` and name of the `file` of the current entry, if it has them. */
function recallFleet() {
  const entry = history.state ?? {};
  try {
    return { ...entry, ...JSON.parse(sessionStorage.getItem(entry.id)) };
  } catch {
    return entry;
  }
}

/** Stores the editor's text, valid or not. */
function rememberFleet() {
  if (isStory() || !history.state) return;
  const entry = history.state;
  const id = entry.id ?? `lbsim-${Math.random()}`;
  if (!entry.id) history.replaceState({ ...entry, id }, '');

  const fleet = { toml: editorText(), sides: current.sides, t: player.t };
  try {
    sessionStorage.setItem(id, JSON.stringify(fleet));
  } catch {
    // The storage is full or blocked.
    history.replaceState({ ...entry, ...fleet, id: undefined }, '');
  }
}
