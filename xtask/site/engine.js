// Runs lbsim as WebAssembly on the static website. `engine()` takes the place of `fetch()`, and
// its responses are byte-identical to those of `lbsim ui`. It needs `stream.js` and `xz.js`.
'use strict';

const WORKER_URL = new URL('worker.js', document.currentScript.src);
const WASM_URL = new URL('lbsim.wasm.xz', document.currentScript.src);
/** The text around the list of results in the last line of an animation. */
const RESULTS_START = '{"sides":[';
const RESULTS_END = ']}\n';
/** The most sides of an animation. If there is only one policy, the second run fails. */
const MAX_SIDES = 2;

const compiledEngine = compileEngine();
// The error is reported when a request needs the module.
compiledEngine.catch(() => {});

/** Handles a request to the API, and returns a `Response`. */
async function engine(path, body = '', signal) {
  if (path === '/animation') return simulateSides(JSON.parse(body), signal);

  const { status, reader } = await runWorker(path, body, signal);
  return new Response(await reader.line(), { status });
}

async function compileEngine() {
  const response = await fetch(WASM_URL);
  if (!response.ok) throw new Error(`cannot load lbsim.wasm.xz (HTTP ${response.status})`);

  const wasm = new globalThis['xz-decompress'].XzReadableStream(response.body);
  const headers = { 'content-type': 'application/wasm' };
  return WebAssembly.compileStreaming(new Response(wasm, { headers }));
}

/**
 * Runs one request in a new Web Worker, until `signal` aborts it. Returns the HTTP `status` of the
 * response, and a `reader` of its body.
 */
async function runWorker(path, body, signal) {
  const module = await compiledEngine.catch(() => {
    throw new Error('The simulator failed to load. Reload the page or try another browser.');
  });
  signal?.throwIfAborted();

  const worker = new Worker(WORKER_URL);
  const reader = new StreamReader(streamOutput(worker, signal));
  worker.postMessage({ module, input: `${path}\n${body}\n` });
  return { status: Number(await reader.line()), reader };
}

/** Returns a stream of the bytes that `worker` posts. The worker is stopped when the stream ends. */
function streamOutput(worker, signal) {
  return new ReadableStream({
    start(stream) {
      const end = error => {
        worker.terminate();
        if (error) stream.error(error);
        else stream.close();
      };

      // The last message is the text of an error, or `null`.
      worker.onmessage = ({ data }) => {
        if (data instanceof Uint8Array) stream.enqueue(data);
        else end(data && new Error(`lbsim failed: ${data}`));
      };
      worker.onerror = () => end(new Error('this browser cannot start a Web Worker'));
      signal?.addEventListener('abort', () => end(signal.reason));
    },
    cancel: () => worker.terminate(),
  });
}

/** Simulates each side of an animation in its own worker, and returns one `Response`. */
async function simulateSides(request, signal) {
  const startRun = run => runWorker('/animation', JSON.stringify({ ...request, run }), signal);
  const runs = await Promise.all(Array.from({ length: MAX_SIDES }, (_, run) => startRun(run)));

  const readers = runs.filter(run => run.status === 200).map(run => run.reader);
  const body = readers.length ? toStream(mergeAnimations(readers)) : await runs[0].reader.line();
  return new Response(body, { status: runs[0].status });
}

/** Yields the parts of one animation: the header, the frames of all `readers` in turn, and the end. */
async function* mergeAnimations(readers) {
  const readLines = () => Promise.all(readers.map(reader => reader.line()));
  const [header] = await readLines();
  yield header;

  const { frames, sides } = JSON.parse(header);
  for (let sequence = 0; sequence < frames * sides.length; sequence++) {
    const reader = readers[sequence % readers.length];
    const frame = await reader.frame();
    if (!frame) {
      // An error has taken the place of the frame.
      yield await reader.line();
      return;
    }
    yield frame;
  }

  yield mergeResults(await readLines());
}

/**
 * Joins the last lines of single runs, or returns the first error among them. The JSON stays text,
 * because `JSON.stringify` would write some numbers differently, such as `1.0` as `1`.
 */
function mergeResults(lines) {
  const error = lines.find(line => !line.startsWith(RESULTS_START));
  if (error !== undefined) return error;

  const results = lines.map(line => line.slice(RESULTS_START.length, -RESULTS_END.length));
  return RESULTS_START + results.join(',') + RESULTS_END;
}

/** Returns a stream of the bytes of `chunks`, an asynchronous iterator over texts and bytes. */
function toStream(chunks) {
  const encoder = new TextEncoder();
  return new ReadableStream({
    async pull(stream) {
      const { done, value } = await chunks.next();
      if (done) stream.close();
      else stream.enqueue(typeof value === 'string' ? encoder.encode(value) : value);
    },
  });
}
