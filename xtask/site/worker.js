// One request to lbsim in a browser: the program runs once, with the `input` of all messages as its standard input, and sends what it writes.
// These are the functions of the system that it needs (WASI preview 1). Files and threads are missing.
'use strict';

const MISSING = 52, CLOSED = 8;

/** What the program has not read yet, and what wakes it if it waits for more. */
const unread = [];
let wake;
onmessage = ({ data: { module, input } }) => {
  unread.push(new TextEncoder().encode(input));
  if (module) start(module).then(() => postMessage(null), error => postMessage(typeof error === 'number' ? null : `${error.message}`));
  else wake?.();
};

async function start(module) {
  let memory;
  const put = (at, value) => { new DataView(memory.buffer).setUint32(at, value, true); return 0; };
  /** The parts of memory that a list of places and lengths names. */
  const parts = (list, count) => Array.from({ length: count }, (_, index) => {
    const place = new Uint32Array(memory.buffer, list + 8 * index, 2);
    return new Uint8Array(memory.buffer, ...place);
  });
  const system = {
    fd_read(file, list, count, result) {
      const [part] = parts(list, count), all = unread.shift() ?? new Uint8Array(0), next = all.subarray(0, part.length);
      if (next.length < all.length) unread.unshift(all.subarray(next.length));
      part.set(next);
      return put(result, next.length);
    },
    fd_write(file, list, count, result) {
      let length = 0;
      for (const part of parts(list, count)) {
        length += part.length;
        if (file === 1) postMessage(part.slice());
        else console.error(new TextDecoder().decode(part.slice()));
      }
      return put(result, length);
    },
    random_get(at, length) {
      crypto.getRandomValues(new Uint8Array(memory.buffer, at, length));
      return 0;
    },
    clock_time_get(clock, precision, result) {
      new DataView(memory.buffer).setBigUint64(result, BigInt(Math.round(performance.now() * 1e6)), true);
      return 0;
    },
    environ_sizes_get: (count, size) => put(count, 0) + put(size, 0),
    fd_prestat_get: () => CLOSED,
    proc_exit(code) { throw code; },
  };
  // With JavaScript Promise Integration the program can wait for input. Static sites have no shared memory for that.
  const { Suspending, promising = start => start } = WebAssembly, read = system.fd_read;
  if (Suspending) {
    system.fd_read = new Suspending(async (...where) => {
      if (!unread.length) await new Promise(resolve => { wake = resolve; });
      return read(...where);
    });
  }
  const missing = WebAssembly.Module.imports(module).map(({ name }) => [name, () => MISSING]);
  const instance = await WebAssembly.instantiate(module, {
    wasi_snapshot_preview1: { ...Object.fromEntries(missing), ...system },
  });
  memory = instance.exports.memory;
  await promising(instance.exports._start)();
}
