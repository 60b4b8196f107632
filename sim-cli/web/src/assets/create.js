// The dialog in which users create a fleet, by answering a few questions or by importing a
// configuration and logs.
'use strict';

function initCreateDialog(questions) {
  const dialog = $('#create'),
    form = $('#new'),
    problem = dialog.querySelector('[role=alert]');
  const groups = Map.groupBy(
    policies.filter(({ title }) => title),
    ({ group }) => group,
  );
  form
    .querySelectorAll('select')[1]
    .append(...[1, 2, 3, 4, 6, 8, 12, 20, 50].map(count => createElement('option', {}, count)));
  form
    .querySelector('select')
    .append(
      ...Array.from(groups, ([label, systems]) =>
        createElement(
          'optgroup',
          { label },
          ...systems.map(({ name, title }) => createElement('option', { value: name }, title)),
        ),
      ),
    );
  form
    .querySelector('div')
    .append(
      ...questions.map(({ text, example }, index) =>
        createElement(
          'label',
          {},
          text,
          createElement('input', { value: example, autocomplete: 'off', autofocus: !index }),
        ),
      ),
    );
  const tabs = dialog.querySelectorAll('.choice button');
  for (const tab of tabs) {
    tab.onclick = () => {
      problem.textContent = '';
      for (const other of tabs) {
        other.setAttribute('aria-pressed', other === tab);
        $(`#${other.value}`).hidden = other !== tab;
      }
    };
  }
  /** Sends a request and returns the response. Its first error is also shown in the dialog. */
  const submitForm = async (path, request) => {
    const response = await (await callApi(path, JSON.stringify(request))).json(),
      [error] = response.errors ?? [];
    problem.replaceChildren(...withCodeSpans(error ? `${capitalize(error.text)}.` : ''));
    return { ...response, error };
  };
  const open = fleet => {
    dialog.close();
    openFleet(fleet, true);
  };
  const showFailure = error => {
    problem.textContent = error.message;
  };
  form.onsubmit = event => {
    event.preventDefault();
    const answers = [...form.querySelectorAll('input')].map(input => input.value);
    const [system, balancers] = form.querySelectorAll('select');
    const edits = [
      ...setEdit('policy', quote(system.value)),
      ...setEdit('nodes.count', balancers.value),
    ];
    submitForm('/new', answers)
      .then(({ toml, error }) => {
        form.querySelectorAll('input').forEach((input, index) => {
          input.ariaInvalid = index === error?.question;
        });
        if (error) form.querySelector('[aria-invalid=true]')?.focus();
        else open({ toml, edits });
      })
      .catch(showFailure);
  };
  initImportForm(submitForm, open, showFailure);
}

/** The most bytes of access logs that the page reads. They are held in memory several times. */
const MAX_LOG_BYTES = 20e6;

/** The number fields of the import form, in order, with their keys in the API. */
const IMPORT_FIELDS = [
  { key: 'rate', unit: '/s' },
  { key: 'utilization', unit: '%' },
];

/** Reads a file into the form that the import request needs: its name, and its bytes in Base64. */
const readUpload = file =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve({ name: file.name, base64: reader.result.split(',').at(-1) });
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(file);
  });

/**
 * Sets up the import form. It asks for the request rate and the utilization if the files lack them.
 */
function initImportForm(submitForm, open, showFailure) {
  const form = $('#import');
  const [area, chooser, logChooser, missingFields, ...inputs] = form.querySelectorAll(
    'textarea, input, fieldset',
  );
  let name = '',
    logs = [],
    checkedText,
    typingTimer;
  const inspectFiles = async () => {
    const { value: text } = area,
      sentLogs = logs,
      isEmpty = !text.trim() && !logs.length;
    const {
      summary = '',
      missing = {},
      error,
    } = isEmpty ? {} : await submitForm('/import', { text, logs });
    if (text !== area.value || sentLogs !== logs) return;
    checkedText = error || isEmpty ? null : text;
    missingFields.hidden = !missing.rate && !missing.utilization;
    missingFields.querySelector('p').textContent = `${summary}. The files do not say:`;
    inputs.forEach((input, index) => {
      input.disabled = input.parentElement.hidden = !missing[IMPORT_FIELDS[index].key];
    });
  };
  const readLogs = async () => {
    const files = [...logChooser.files];
    [logs, checkedText] = [[], null];
    if (files.reduce((bytes, { size }) => bytes + size, 0) > MAX_LOG_BYTES) {
      logChooser.value = '';
      throw new Error(
        'These logs are larger than 20 MB. Choose a shorter log, or run: lbsim drill access.log haproxy.cfg',
      );
    }
    logs = await Promise.all(files.map(readUpload));
    await inspectFiles();
  };
  logChooser.onchange = () => readLogs().catch(showFailure);
  for (const input of inputs) input.disabled = true;
  area.oninput = () => {
    clearTimeout(typingTimer);
    typingTimer = setTimeout(() => inspectFiles().catch(showFailure), 200);
  };
  area.onpaste = () => {
    name = '';
  };
  chooser.onchange = async () => {
    [name, area.value] = [chooser.files[0]?.name ?? '', (await chooser.files[0]?.text()) ?? ''];
    area.oninput();
  };
  const submit = async () => {
    if (!area.value.trim() && !logs.length)
      throw new Error('Paste a configuration, or choose a file or an access log.');
    if (checkedText !== area.value) await inspectFiles();
    if (checkedText !== area.value || !form.reportValidity()) return;
    const answers = Object.fromEntries(
      IMPORT_FIELDS.map(({ key, unit }, index) => [
        key,
        inputs[index].disabled ? null : inputs[index].value + unit,
      ]),
    );
    const { toml, summary, error } = await submitForm('/import', {
      text: checkedText,
      logs,
      ...answers,
    });
    if (!error)
      open({ toml, file: summary && checkedText.trim() ? { name, text: checkedText } : undefined });
  };
  form.onsubmit = event => {
    event.preventDefault();
    submit().catch(showFailure);
  };
}

/**
 * Shows a fleet with all controls. For the user's own fleet, a drill then finds its worst failure
 * test.
 */
function openFleet({ toml, sides = [], edits = [], file }, isUserFleet = false) {
  const state = {
    token,
    toml,
    sides,
    edits,
    test: null,
    fleet: { toml, edits, file },
    isUserFleet,
    followsWorst: isUserFleet,
  };
  if (animation) history.pushState(state, '', '#fleet');
  else history.replaceState(state, '');
  showRoute();
}
