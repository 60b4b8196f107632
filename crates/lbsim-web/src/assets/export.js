// Gets a scenario out of the page: in a link, or as a file.
'use strict';

/** Passes a text or bytes through a compression or decompression stream. Returns a `Response`. */
const transform = (content, stream) =>
  new Response(new Blob([content]).stream().pipeThrough(stream));

/** Encodes a state for a URL: as JSON, deflated, in base64url. */
async function encodeState(state) {
  const deflated = transform(JSON.stringify(state), new CompressionStream('deflate-raw'));
  const bytes = new Uint8Array(await deflated.arrayBuffer());
  const base64 = btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''));
  return base64.replaceAll('+', '-').replaceAll('/', '_');
}

/** The inverse of `encodeState`. Throws if the text is not a valid state. */
async function decodeState(text) {
  const base64 = text.replaceAll('-', '+').replaceAll('_', '/');
  const bytes = Uint8Array.from(atob(base64), letter => letter.charCodeAt(0));
  const state = await transform(bytes, new DecompressionStream('deflate-raw')).json();

  const { toml, sides } = state;
  const isText = text => typeof text === 'string';
  // Anyone can craft a link, and each side costs a simulation.
  if (!isText(toml) || !Array.isArray(sides) || sides.length > 2 || !sides.every(isText))
    throw new Error('invalid state');
  return state;
}

/** Returns the name under which the scenario is saved: that of its file, or else its own name. */
const fileName = () => history.state?.file ?? `${animation?.name ?? 'fleet'}.toml`;

/** Says where the files that the scenario reads must be. It is empty if there are none. */
function describeFiles() {
  const paths = animation?.files.map(path => `\`${path}\``).join(' and ');
  return paths ? `The scenario looks for ${paths} from the directory in which you save it.` : '';
}

function saveScenario(toml) {
  const download = fileName();
  const href = URL.createObjectURL(new File([toml], download));
  createElement('a', { href, download }).click();
  URL.revokeObjectURL(href);
  if (describeFiles()) notify(describeFiles());
}

/** Offers to save a scenario that is too large to animate, and to run it on the command line. */
function offerLocalRun({ text, allowed }, toml) {
  const dialog = $('#large');
  const name = fileName();
  const command = `lbsim run ${/^[\w.-]+$/.test(name) ? name : quote(name)}`;
  dialog.querySelector('p').textContent = `${text}${formatHint({ allowed })}`;
  dialog.querySelector('code').textContent = command;

  const [saveButton, copyButton] = dialog.querySelectorAll('button');
  saveButton.textContent = `Save ${name}`;
  saveButton.onclick = () => saveScenario(toml);
  copyButton.onclick = () => copyToClipboard(command, 'Copied.');
  dialog.showModal();
}
