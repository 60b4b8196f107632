// lbsim inside a web site. It answers what the server of `lbsim ui` answers, with the same bytes. `film.js` and `xz.js` come first.
'use strict';

const engine = (() => {
  const beside = name => new URL(name, document.currentScript.src), worker = beside('worker.js');

  const compiled = fetch(beside('lbsim.wasm.xz')).then(response => {
    if (!response.ok) throw new Error(`lbsim.wasm.xz cannot be loaded (${response.status})`);
    const program = new globalThis['xz-decompress'].XzReadableStream(response.body);
    return WebAssembly.compileStreaming(new Response(program, { headers: { 'content-type': 'application/wasm' } }));
  });
  compiled.catch(() => {}); // Whoever asks is told.
  const unloaded = () => {
    throw new Error('The simulator cannot be loaded: reload the page, or take another browser.');
  };

  /** Runs the program in a worker of its own, until `signal`; returns a reader of what it writes, which can `send` it more. */
  async function run(path, body, signal) {
    const module = await compiled.catch(unloaded);
    signal?.throwIfAborted();
    const program = new Worker(worker);
    const output = new ReadableStream({
      start(stream) {
        const end = error => {
          program.terminate();
          if (error) stream.error(error);
          else stream.close();
        };
        program.onmessage = ({ data }) => {
          if (data instanceof Uint8Array) stream.enqueue(data);
          else end(data && new Error(`lbsim has failed: ${data}`));
        };
        program.onerror = () => end(new Error('the browser runs no workers here'));
        signal?.addEventListener('abort', () => end(signal.reason));
      },
      cancel: () => program.terminate(),
    });
    program.postMessage({ module, input: `${path}\n${body}\n` });
    return Object.assign(new Reader(output), { send: input => program.postMessage({ input }) });
  }

  /** One film out of those of single runs: the frames of the sides in turns, then `{"sides":[…]}` with the results of all. */
  async function* joined(readers) {
    const [header] = await Promise.all(readers.map(reader => reader.line()));
    yield header;
    const film = JSON.parse(header);
    for (let part = 0; part < film.frames * film.sides.length; part++) {
      const { servers } = film.sides[part % film.sides.length].fleet ?? film;
      const reader = readers[part % readers.length], frame = await reader.frame(servers);
      if (!frame) return yield reader.line();
      yield frame;
    }
    const ends = await Promise.all(readers.map(reader => reader.line())), start = '{"sides":[', end = ']}\n';
    yield ends.find(text => !text.startsWith(start))
      ?? start + ends.map(text => text.slice(start.length, -end.length)) + end;
  }

  /** Workers of a drill. One that cannot wait for the others works alone; of many cores, one is left to the page. */
  const cores = navigator.hardwareConcurrency ?? 1;
  const WORKERS = WebAssembly.Suspending ? Math.min(cores > 2 ? cores - 1 : cores, 8) : 1;

  /** The lines of a drill. All workers write the same ones, and between them lists of their runs, which the others get. */
  async function* shared(readers) {
    for (;;) {
      const lines = await Promise.all(readers.map(reader => reader.line())), told = lines.find(line => !line.startsWith('['));
      if (told === '') return;
      if (told) yield told;
      else readers.forEach((reader, index) => reader.send(lines.toSpliced(index, 1).join('')));
    }
  }

  function stream(parts) {
    const text = new TextEncoder();
    return new ReadableStream({
      async pull(stream) {
        const { done, value } = await parts.next();
        if (done) stream.close();
        else stream.enqueue(typeof value === 'string' ? text.encode(value) : value);
      },
    });
  }

  /** Answers a request of the page. */
  return async function ask(path, body = '', signal) {
    const request = JSON.parse(body || '{}'), each = (count, own) =>
      Array.from({ length: count }, (_, index) => JSON.stringify({ ...request, ...own(index) }));
    const [bodies, parts] = {
      // Without names it has two policies. Fleets behind each other are all in the first run, and the others are refused.
      '/animation': [each(request.sides?.length || 2, run => ({ run })), joined],
      '/drill': [each(WORKERS, index => ({ worker: [index, WORKERS] })), shared],
    }[path] ?? [[body]];
    const readers = await Promise.all(bodies.map(body => run(path, body, signal)));
    const all = await Promise.all(readers.map(reader => reader.line())), [status] = all;
    const working = readers.filter((_, index) => parts && all[index] === '200\n');
    return new Response(working.length ? stream(parts(working)) : await readers[0].line(), { status: Number(status) });
  };
})();
