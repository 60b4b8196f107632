// The scenario as text, with errors in their lines.
'use strict';

let errors = [], typed;
/** Each line is an element of its own, so that there is room for errors below it. */
const lines = () => [...$('#toml').children];
const text = () => lines().map(line => line.textContent).join('\n');
function write(text) {
  $('#toml').replaceChildren(...text.split('\n').map(line => make('div', {}, line || make('br'))));
}
/** The names of the sections `[policy.NAME]`. */
const sections = toml => [...toml.matchAll(/^\s*\[policy\.(?:([\w-]+)|"(.+?)")\]/gm)].map(([, name, quoted]) => name ?? quoted);
/** A policy that was just written is shown, and one that was deleted no longer. */
const check = () => change('text', () => {
  const toml = text(), before = sections(now.toml), after = sections(toml);
  const stays = name => after.includes(name) || !before.includes(name);
  const added = after.find(name => !before.includes(name)), first = film?.free.map(({ policy }) => policy).find(stays);
  if (added && first && added !== first) return { toml, sides: [first, added] };
  return { toml, sides: now.sides.every(stays) ? now.sides : [] };
});

function showErrors(found) {
  errors = found;
  $('#undo').disabled = !past.length && !found.length;
  for (const line of lines()) line.removeAttribute('style');
  $('#errors').replaceChildren();
  for (const error of errors) {
    const line = lines()[Math.min(error.line ?? 1, lines().length) - 1];
    const room = parseFloat(line.style.paddingBottom || 0);
    const buttons = fixes(error).map(([name, ...change]) =>
      make('button', { className: 'plain', textContent: name, onclick: () => use(line, ...change) }));
    const message = make('div', {}, make('b', {}, error.text), `${help(error)} `, ...buttons);
    $('#errors').append(message);
    message.style.top = `${line.offsetTop + line.offsetHeight}px`;
    line.style.paddingBottom = `${room + message.offsetHeight}px`;
    line.style.backgroundSize = '100% 1.5em';
  }
}

/** What can be put in place of an error, if its fix says so: "did you mean `count`?", "add count = 5". Each is the name
 *  of the change, the columns it replaces, and the text for them. */
function fixes({ fix, line, column, end_line, end_column }) {
  const added = /^add (.+ = .+)$/.exec(fix ?? '');
  if (added) return [[`Add ${added[1]}`, Infinity, Infinity, `\n${added[1]}`]];
  if (line !== end_line || !/^(did you mean|write) ["`]/.test(fix ?? '')) return [];
  return [...fix.matchAll(/`([^`]+)`|("[^"]+")/g)].map(([, key, value]) =>
    [`Use ${key ?? value}`, column - 1, end_column - 1, key ?? value]);
}

function use(line, start, end, value) {
  const old = line.textContent, repaired = old.slice(0, start) + value + old.slice(end);
  line.replaceWith(...repaired.split('\n').map(line => make('div', {}, line)));
  check();
}

function makeEditor() {
  const toml = $('#toml');
  toml.oninput = () => {
    // No film of the drill replaces what is typed.
    follows = false;
    now.accident &&= { ...now.accident, isChanged: true };
    clearTimeout(typed);
    typed = setTimeout(check, 300);
  };
  toml.onpaste = event => {
    event.preventDefault();
    document.execCommand('insertText', false, event.clipboardData.getData('text/plain'));
  };
  const tabs = document.querySelectorAll('aside > .choice button');
  for (const tab of tabs) {
    tab.onclick = () => {
      for (const each of tabs) {
        each.setAttribute('aria-pressed', each === tab);
        $(`#${each.value}`).hidden = each !== tab;
      }
      showErrors(errors);
    };
  }
}
