// Runs lbsim as WebAssembly on the static website. `engine()` takes the place of `fetch()`, and
// its responses are byte-identical to those of `lbsim ui`. It needs `stream.js` and `xz.js`.
'use strict';

const engine = (() => {
  const siblingUrl = name => new URL(name, document.currentScript.src);
  const worker = siblingUrl('worker.js');

  const compiled = fetch(siblingUrl('lbsim.wasm.xz')).then(response => {
    if (!response.ok) throw new Error(`cannot load lbsim.wasm.xz (HTTP ${response.status})`);
    const wasm = new globalThis['xz-decompress'].XzReadableStream(response.body);
    return WebAssembly.compileStreaming(
      new Response(wasm, { headers: { 'content-type': 'application/wasm' } }),
    );
  });
  // The error is reported when a request needs the module.
  compiled.catch(() => {});
  const throwLoadError = () => {
    throw new Error('The simulator failed to load. Reload the page or try another browser.');
  };

  /**
   * Runs one request in a new Web Worker, until `signal` aborts it. Returns a reader of its output.
   */
  async function runWorker(path, body, signal) {
    const module = await compiled.catch(throwLoadError);
    signal?.throwIfAborted();
    const thread = new Worker(worker);
    const output = new ReadableStream({
      start(stream) {
        const end = error => {
          thread.terminate();
          if (error) stream.error(error);
          else stream.close();
        };
        thread.onmessage = ({ data }) => {
          if (data instanceof Uint8Array) stream.enqueue(data);
          else end(data && new Error(`lbsim failed: ${data}`));
        };
        thread.onerror = () => end(new Error('this browser cannot start a Web Worker'));
        signal?.addEventListener('abort', () => end(signal.reason));
      },
      cancel: () => thread.terminate(),
    });
    thread.postMessage({ module, input: `${path}\n${body}\n` });
    return new StreamReader(output);
  }

  /**
   * Merges the animations of single runs into one: the frames of all sides interleaved, and then
   * `{"sides":[…]}` with all results.
   */
  async function* mergeAnimations(readers) {
    const [header] = await Promise.all(readers.map(reader => reader.line()));
    yield header;
    const animation = JSON.parse(header);
    for (let sequence = 0; sequence < animation.frames * animation.sides.length; sequence++) {
      const reader = readers[sequence % readers.length];
      const frame = await reader.frame();
      if (!frame) return yield reader.line();
      yield frame;
    }
    const lastLines = await Promise.all(readers.map(reader => reader.line()));
    const start = '{"sides":[';
    const end = ']}\n';
    yield (
      lastLines.find(text => !text.startsWith(start)) ??
      start + lastLines.map(text => text.slice(start.length, -end.length)) + end
    );
  }

  function toStream(chunks) {
    const text = new TextEncoder();
    return new ReadableStream({
      async pull(stream) {
        const { done, value } = await chunks.next();
        if (done) stream.close();
        else stream.enqueue(typeof value === 'string' ? text.encode(value) : value);
      },
    });
  }

  /** Handles a request of the page, and returns a `Response`. */
  return async function handleRequest(path, body = '', signal) {
    if (path !== '/animation') {
      const reader = await runWorker(path, body, signal);
      const status = Number(await reader.line());
      return new Response(await reader.line(), { status });
    }
    // There are two sides by default. If the scenario has one policy, the API rejects the second.
    const request = JSON.parse(body);
    const readers = await Promise.all(
      Array.from({ length: request.sides?.length || 2 }, (_, run) =>
        runWorker(path, JSON.stringify({ ...request, run }), signal),
      ),
    );
    const statuses = await Promise.all(readers.map(reader => reader.line()));
    const succeeded = readers.filter((_, index) => statuses[index] === '200\n');
    return new Response(
      succeeded.length ? toStream(mergeAnimations(succeeded)) : await readers[0].line(),
      { status: Number(statuses[0]) },
    );
  };
})();
