// A Web Worker that runs the WebAssembly binary of lbsim for one request. The `input` of its
// message goes to its standard input, and its standard output is posted back.
//
// This file implements the few WASI preview 1 functions that lbsim needs. There are no files and no
// threads.
'use strict';

/** WASI error numbers. */
const ENOSYS = 52;
const EBADF = 8;

onmessage = ({ data: { module, input } }) =>
  start(module, new TextEncoder().encode(input)).then(
    () => postMessage(null),
    error => postMessage(typeof error === 'number' ? null : `${error.message}`),
  );

/** Runs the program. `unread` has the bytes of its standard input. */
async function start(module, unread) {
  let memory;
  const writeU32 = (address, value) => {
    new DataView(memory.buffer).setUint32(address, value, true);
    return 0;
  };
  /** Returns the slices of memory that an array of (address, length) pairs refers to. */
  const buffers = (iovecs, count) =>
    Array.from({ length: count }, (_, index) => {
      const iovec = new Uint32Array(memory.buffer, iovecs + 8 * index, 2);
      return new Uint8Array(memory.buffer, ...iovec);
    });
  const wasi = {
    fd_read(fd, iovecs, count, result) {
      const [buffer] = buffers(iovecs, count);
      const next = unread.subarray(0, buffer.length);
      unread = unread.subarray(next.length);
      buffer.set(next);
      return writeU32(result, next.length);
    },
    fd_write(fd, iovecs, count, result) {
      let length = 0;
      for (const buffer of buffers(iovecs, count)) {
        length += buffer.length;
        if (fd === 1) postMessage(buffer.slice());
        else console.error(new TextDecoder().decode(buffer.slice()));
      }
      return writeU32(result, length);
    },
    random_get(address, length) {
      crypto.getRandomValues(new Uint8Array(memory.buffer, address, length));
      return 0;
    },
    clock_time_get(clock, precision, result) {
      new DataView(memory.buffer).setBigUint64(
        result,
        BigInt(Math.round(performance.now() * 1e6)),
        true,
      );
      return 0;
    },
    environ_sizes_get: (count, size) => writeU32(count, 0) + writeU32(size, 0),
    fd_prestat_get: () => EBADF,
    proc_exit(code) {
      throw code;
    },
  };
  const stubs = WebAssembly.Module.imports(module).map(({ name }) => [name, () => ENOSYS]);
  const instance = await WebAssembly.instantiate(module, {
    wasi_snapshot_preview1: { ...Object.fromEntries(stubs), ...wasi },
  });
  memory = instance.exports.memory;
  instance.exports._start();
}
