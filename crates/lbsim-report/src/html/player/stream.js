// Reads the binary stream of an animation. `lbsim_web::animation` defines and writes its format.
'use strict';

/** The bytes `{"er` as a little-endian number. They start an error that replaces a frame. */
const ERROR_PREFIX = 0x7265227b;

/** States of a server in a frame. The other states are 0 for serving and 1 for down. */
const HANGING = 2;
const ABSENT = 3;

/** Returns a stream of the bytes in a Base64-encoded gzip file. */
function decompressBase64(text) {
  const bytes = Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
  return new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
}

/**
 * Reads lines and fixed numbers of bytes from a stream or from bytes. Reads are short at the end.
 */
class StreamReader {
  constructor(source) {
    this.stream = (
      source instanceof ReadableStream ? source : new Blob([source]).stream()
    ).getReader();
    this.pending = new Uint8Array(0);
  }

  async readMore() {
    const { done, value } = await this.stream.read();
    if (done) return false;
    const joined = new Uint8Array(this.pending.length + value.length);
    joined.set(this.pending);
    joined.set(value, this.pending.length);
    this.pending = joined;
    return true;
  }

  take(count) {
    const taken = this.pending.slice(0, count);
    this.pending = this.pending.subarray(count);
    return taken;
  }

  async bytes(count) {
    while (this.pending.length < count && (await this.readMore()));
    return this.take(count);
  }

  async line() {
    while (!this.pending.includes(10) && (await this.readMore()));
    return new TextDecoder().decode(this.take(this.pending.indexOf(10) + 1 || this.pending.length));
  }

  /** Reads one record. Returns `null` if the stream ends or has an error instead. */
  async frame() {
    while (this.pending.length < 4 && (await this.readMore()));
    if (this.pending.length < 4) return null;
    const size = new DataView(this.pending.buffer, this.pending.byteOffset).getUint32(0, true);
    if (size === ERROR_PREFIX) return null;
    const bytes = await this.bytes(4 + size);
    return bytes.length === 4 + size ? bytes : null;
  }
}

/**
 * Decodes the record of a frame. Views and messages are decoded when they are drawn, which keeps a
 * long animation small.
 */
function decodeFrame(bytes, { servers, view_stride }) {
  const data = new DataView(bytes.buffer);
  const [u16, u32] = [at => data.getUint16(at, true), at => data.getUint32(at, true)];
  const [p50, p99] = [4, 8].map(at => data.getFloat32(at, true));
  const [failed, ended, arrived, held, attemptsPerMessage] = [12, 16, 20, 24, 28].map(u32);
  const open = new Uint16Array(servers).map((_, k) => u16(33 + 5 * k));
  const queued = new Uint16Array(servers).map((_, k) => u16(35 + 5 * k));
  const state = new Uint8Array(servers).map((_, k) => bytes[37 + 5 * k]);
  const nodesStart = 33 + 5 * servers;
  const nodeSize = 11 + 3 * Math.ceil(servers / view_stride);
  const nodes = Array.from({ length: bytes[32] }, (_, node) => {
    const at = nodesStart + node * nodeSize;
    return {
      isRunning: Boolean(bytes[at]),
      failed: u32(at + 1),
      believedDown: u32(at + 5),
      age_ms: u16(at + 9) === 0xffff ? null : u16(at + 9),
      load: n => u16(at + 11 + 3 * n),
      status: n => bytes[at + 13 + 3 * n],
    };
  });
  const messages = () => {
    const all = [];
    for (let at = nodesStart + nodes.length * nodeSize; at < bytes.length; at += 10) {
      const [kind, time, delay_s] = [bytes[at], bytes[at + 1] / 16, u16(at + 2) / 1000];
      all.push({ kind, time, delay_s, node: u16(at + 4), peer: u32(at + 6) });
    }
    return all;
  };
  return {
    p50,
    p99,
    failed,
    ended,
    arrived,
    held,
    attemptsPerMessage,
    open,
    queued,
    state,
    nodes,
    messages,
  };
}
