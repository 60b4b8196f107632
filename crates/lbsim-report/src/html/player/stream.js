// Reads the binary stream of an animation. `lbsim_web::animation` defines and writes its format.
'use strict';

/** The bytes `{"er` as a little-endian number. They start an error that replaces a frame. */
const ERROR_PREFIX = 0x7265227b;

const LINE_FEED = 10;
/** The lengths of the parts of a record. A record starts with its own length. */
const LENGTH_BYTES = 4;
const VIEW_ENTRY_BYTES = 3;
/** The time of a message counts in steps, of which a frame has this many. */
const TIMES_PER_FRAME = 16;
/** The age of the view of a node that has no load reports. */
const NO_AGE = 0xffff;

/** States of a server in a frame. The other states are 0 for serving and 1 for down. */
const HANGING = 2;
const ABSENT = 3;

/** Returns a stream of the bytes in a Base64-encoded gzip file. */
function decompressBase64(text) {
  const bytes = Uint8Array.from(atob(text), letter => letter.charCodeAt(0));
  return new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
}

/** Reads the lines and the records of an animation from a stream or from bytes. */
class StreamReader {
  constructor(source) {
    const stream = source instanceof ReadableStream ? source : new Blob([source]).stream();
    this.stream = stream.getReader();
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

  /** Waits until `count` bytes are pending. Returns `false` if the stream ends before that. */
  async fill(count) {
    while (this.pending.length < count) {
      if (!(await this.readMore())) return false;
    }
    return true;
  }

  /** Reads one line, with its line feed. */
  async line() {
    while (!this.pending.includes(LINE_FEED)) {
      if (!(await this.readMore())) break;
    }
    const length = this.pending.indexOf(LINE_FEED) + 1 || this.pending.length;
    return new TextDecoder().decode(this.take(length));
  }

  /** Reads one record. Returns `null` if the stream ends or has an error instead. */
  async frame() {
    if (!(await this.fill(LENGTH_BYTES))) return null;
    const length = new DataView(this.pending.buffer, this.pending.byteOffset).getUint32(0, true);
    if (length === ERROR_PREFIX) return null;

    const isComplete = await this.fill(LENGTH_BYTES + length);
    const record = this.take(LENGTH_BYTES + length);
    return isComplete ? record : null;
  }
}

/** Reads consecutive little-endian numbers from the `DataView` of a record. */
class FieldReader {
  constructor(record, offset) {
    this.record = record;
    this.offset = offset;
  }

  /** Moves past `length` bytes, and returns the offset of the first. */
  skip(length) {
    this.offset += length;
    return this.offset - length;
  }

  u8() {
    return this.record.getUint8(this.skip(1));
  }

  u16() {
    return this.record.getUint16(this.skip(2), true);
  }

  u32() {
    return this.record.getUint32(this.skip(4), true);
  }

  f32() {
    return this.record.getFloat32(this.skip(4), true);
  }
}

/**
 * Decodes the record of a frame. Views and messages are decoded when they are drawn, which keeps a
 * long animation small.
 */
function decodeFrame(bytes, { servers, view_stride }) {
  const record = new DataView(bytes.buffer);
  const fields = new FieldReader(record, LENGTH_BYTES);
  const totals = {
    p50: fields.f32(),
    p99: fields.f32(),
    failed: fields.u32(),
    ended: fields.u32(),
    arrived: fields.u32(),
    held: fields.u32(),
    attemptsPerMessage: fields.u32(),
  };
  const nodeCount = fields.u8();

  const open = new Uint16Array(servers);
  const queued = new Uint16Array(servers);
  const state = new Uint8Array(servers);
  for (let k = 0; k < servers; k++) {
    open[k] = fields.u16();
    queued[k] = fields.u16();
    state[k] = fields.u8();
  }

  const viewLength = Math.ceil(servers / view_stride);
  const nodes = Array.from({ length: nodeCount }, () => decodeNode(fields, viewLength));

  const messagesStart = fields.offset;
  const messages = () => decodeMessages(record, messagesStart);
  return { ...totals, open, queued, state, nodes, messages };
}

/** Reads the next node. `load(n)` and `status(n)` return entry `n` of its view. */
function decodeNode(fields, viewLength) {
  const isRunning = Boolean(fields.u8());
  const failed = fields.u32();
  const believedDown = fields.u32();
  const age_ms = fields.u16();
  const viewStart = fields.skip(viewLength * VIEW_ENTRY_BYTES);

  const readEntry = n => {
    const entry = new FieldReader(fields.record, viewStart + n * VIEW_ENTRY_BYTES);
    return { load: entry.u16(), status: entry.u8() };
  };
  return {
    isRunning,
    failed,
    believedDown,
    age_ms: age_ms === NO_AGE ? null : age_ms,
    load: n => readEntry(n).load,
    status: n => readEntry(n).status,
  };
}

/** Reads the messages from `start` to the end of a record. A `time` is a fraction of the frame. */
function decodeMessages(record, start) {
  const fields = new FieldReader(record, start);
  const messages = [];
  while (fields.offset < record.byteLength) {
    messages.push({
      kind: fields.u8(),
      time: fields.u8() / TIMES_PER_FRAME,
      delay_s: fields.u16() / 1000,
      node: fields.u16(),
      peer: fields.u32(),
    });
  }
  return messages;
}
