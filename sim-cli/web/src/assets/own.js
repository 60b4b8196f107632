// A fleet of the user: from the answers to a few questions, or from a configuration.
'use strict';

function makeOwn(questions) {
  const dialog = $('#own'), form = $('#new'), problem = dialog.querySelector('[role=alert]');
  const groups = Map.groupBy(policies.filter(({ title }) => title), ({ group }) => group);
  form.querySelectorAll('select')[1].append(...[1, 2, 3, 4, 6, 8, 12, 20, 50].map(count => make('option', {}, count)));
  form.querySelector('select').append(...Array.from(groups, ([label, systems]) => make('optgroup', { label },
    ...systems.map(({ name, title }) => make('option', { value: name }, title)))));
  form.querySelector('div').append(...questions.map(({ text, example }, index) =>
    make('label', {}, text, make('input', { value: example, autocomplete: 'off', autofocus: !index }))));
  const tabs = dialog.querySelectorAll('.choice button');
  for (const tab of tabs) {
    tab.onclick = () => {
      problem.textContent = '';
      for (const each of tabs) {
        each.setAttribute('aria-pressed', each === tab);
        $(`#${each.value}`).hidden = each !== tab;
      }
    };
  }
  /** The answer of the program; what is wrong stands in the form. */
  const asked = async (path, request) => {
    const answer = await (await ask(path, JSON.stringify(request))).json(), [error] = answer.errors ?? [];
    problem.replaceChildren(...coded(error ? `${capital(error.text)}.` : ''));
    return { ...answer, error };
  };
  const open = fleet => {
    dialog.close();
    openFleet(fleet, true);
  };
  const failed = error => { problem.textContent = error.message; };
  form.onsubmit = event => {
    event.preventDefault();
    const answers = [...form.querySelectorAll('input')].map(input => input.value);
    const [system, balancers] = form.querySelectorAll('select');
    const edits = [...set('policy', quoted(system.value)), ...set('nodes.count', balancers.value)];
    asked('/new', answers).then(({ toml, error }) => {
      form.querySelectorAll('input').forEach((input, index) => { input.ariaInvalid = index === error?.question; });
      if (error) form.querySelector('[aria-invalid=true]')?.focus();
      else open({ toml, edits });
    }).catch(failed);
  };
  makeImport(asked, open, failed);
}

/** The most bytes of access logs that the page reads. They are held in memory several times. */
const LOG_BYTES_MAX = 20e6;

/** Reads a file as the import request wants it: its name, and its bytes in Base64. */
const upload = file => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve({ name: file.name, base64: reader.result.split(',').at(-1) });
  reader.onerror = () => reject(reader.error);
  reader.readAsDataURL(file);
});

/** The import form. It asks for the request rate and the utilization if the files do not give them. */
function makeImport(asked, open, failed) {
  const form = $('#import');
  const [area, chooser, logChooser, more, ...inputs] = form.querySelectorAll('textarea, input, fieldset');
  let name = '', logs = [], read, typing;
  const look = async () => {
    const { value: text } = area, sent = logs, isEmpty = !text.trim() && !logs.length;
    const { found = '', lacks = [], error } = isEmpty ? {} : await asked('/import', { text, logs, answers: [null, null] });
    if (text !== area.value || sent !== logs) return;
    read = error || isEmpty ? null : text;
    more.hidden = !lacks.includes(true);
    more.querySelector('p').textContent = `${found}. The files do not say:`;
    inputs.forEach((input, index) => { input.disabled = input.parentElement.hidden = !lacks[index]; });
  };
  const readLogs = async () => {
    const files = [...logChooser.files];
    [logs, read] = [[], null];
    if (files.reduce((bytes, { size }) => bytes + size, 0) > LOG_BYTES_MAX) {
      logChooser.value = '';
      throw new Error('These logs are larger than 20 MB. Choose a shorter log, or run: lbsim drill access.log haproxy.cfg');
    }
    logs = await Promise.all(files.map(upload));
    await look();
  };
  logChooser.onchange = () => readLogs().catch(failed);
  for (const input of inputs) input.disabled = true;
  area.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => look().catch(failed), 200);
  };
  area.onpaste = () => { name = ''; };
  chooser.onchange = async () => {
    [name, area.value] = [chooser.files[0]?.name ?? '', await chooser.files[0]?.text() ?? ''];
    area.oninput();
  };
  const submit = async () => {
    if (!area.value.trim() && !logs.length) throw new Error('Paste a configuration, or choose a file or an access log.');
    if (read !== area.value) await look();
    if (read !== area.value || !form.reportValidity()) return;
    const answers = inputs.map(({ disabled, value }, index) => disabled ? null : value + ['/s', '%'][index]);
    const { toml, found, error } = await asked('/import', { text: read, logs, answers });
    if (!error) open({ toml, file: found && read.trim() ? { name, text: read } : undefined });
  };
  form.onsubmit = event => {
    event.preventDefault();
    submit().catch(failed);
  };
}

/** Shows a fleet with all controls; one of the user then has its worst accident. */
function openFleet({ toml, sides = [], edits = [], file }, isOwn = false) {
  const state = { token, toml, sides, edits, accident: null, fleet: { toml, edits, file }, isOwn, follows: isOwn };
  if (film) history.pushState(state, '', '#fleet');
  else history.replaceState(state, '');
  arrive();
}
