// Gets a scenario out of the page: in a link, or as a file.
'use strict';

/** Encodes a state for a URL: as JSON, deflated, in base64url. */
async function encodeState(state) {
  const stream = new Blob([JSON.stringify(state)])
    .stream()
    .pipeThrough(new CompressionStream('deflate-raw'));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  return btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''))
    .replaceAll('+', '-')
    .replaceAll('/', '_');
}

async function decodeState(text) {
  const bytes = Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), letter =>
    letter.charCodeAt(0),
  );
  const state = await new Response(
    new Blob([bytes]).stream().pipeThrough(new DecompressionStream('deflate-raw')),
  ).json();
  const { toml, sides } = state;
  const isText = text => typeof text === 'string';
  // Anyone can craft a link, and each side costs a simulation.
  if (!isText(toml) || !Array.isArray(sides) || sides.length > 2 || !sides.every(isText))
    throw new Error('invalid state');
  return state;
}

const fileName = toml => `${/^name *= *"([\w.-]+)"/m.exec(toml)?.[1] ?? 'fleet'}.toml`;

function saveScenario(toml) {
  const download = fileName(toml);
  const href = URL.createObjectURL(new File([toml], download));
  createElement('a', { href, download }).click();
  URL.revokeObjectURL(href);
}

/** Offers to save a scenario that is too large to animate, and to run it on the command line. */
function offerLocalRun({ text, allowed }, toml) {
  const dialog = $('#large');
  const name = fileName(toml);
  const command = `lbsim run ${name}`;
  dialog.querySelector('p').textContent = `${text}${formatHint({ allowed })}`;
  dialog.querySelector('code').textContent = command;
  const [saveButton, copyButton] = dialog.querySelectorAll('button');
  saveButton.textContent = `Save ${name}`;
  saveButton.onclick = () => saveScenario(toml);
  copyButton.onclick = () => copyToClipboard(command, 'Copied.');
  dialog.showModal();
}
