// Holds a bounded part of a task's log, and moves it as the log grows or the user pages back.
import { path, request } from "../../lib/api.js";
import { parseAnsi } from "./ansi.js";

const KIB = 1024;
const WINDOW_BYTES = 2048 * KIB;
const PAGE_BYTES = 128 * KIB;
const BLOCK_BYTES = 16 * KIB;
/** Each poll reads the last bytes again, which reveals a log that was truncated and has grown since. */
const OVERLAP_BYTES = 64;
const NEWLINE = 10;

/** @typedef {import("./ansi.js").Styled & {offset: number, length: number}} Block Whole lines, unless one is very long. */

/**
 * @param {Uint8Array} first
 * @param {Uint8Array} second
 */
function concat(first, second) {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}

export class LogWindow {
  /** @type {Uint8Array} */
  #bytes = new Uint8Array();
  /** The offset of `#bytes` in the file. */
  #start = 0;
  /** The agent has discarded the output before this offset. */
  #floor = 0;
  /** @type {Promise<unknown>} */
  #queue = Promise.resolve();
  #route;
  #query;
  /** @type {Block[]} A block stays the same object while its text does not change. */
  blocks = [];
  size = 0;
  isLoaded = false;
  hasEnded = false;

  /** @param {{task: string, framework?: string, file: string}} log */
  constructor({ task, framework, file }) {
    this.#route = path`tasks/${task}/logs`;
    this.#query = { framework, file };
  }

  get #end() {
    return this.#start + this.#bytes.length;
  }

  /** The number of bytes that precede the window. */
  get earlier() {
    return Math.max(0, this.#start - this.#floor);
  }

  /** The number of bytes that follow the window. */
  get later() {
    return Math.max(0, this.size - this.#end);
  }

  /** @param {boolean} follows Whether the window may drop old output to make room. */
  poll(follows) {
    return this.#inTurn(async () => {
      if (!this.isLoaded) return this.#jumpToEnd();
      const known = this.#bytes.subarray(-OVERLAP_BYTES);
      const room = follows ? WINDOW_BYTES : Math.max(0, WINDOW_BYTES - this.#bytes.length);
      const piece = await this.#read(this.#end - known.length, known.length + room);
      // A file that the agent cannot find is reported as empty.
      if (this.size === 0) return;
      const continues = piece.offset === this.#end - known.length && known.every((byte, at) => byte === piece.bytes[at]);
      const lags = this.size - piece.offset > WINDOW_BYTES;
      if (follows && (lags || !continues)) return this.#jumpToEnd();
      if (!continues || piece.bytes.length === known.length) return;
      const bytes = concat(this.#bytes, piece.bytes.subarray(known.length));
      const surplus = Math.max(0, bytes.length - WINDOW_BYTES);
      this.#show(this.#start + surplus, bytes.subarray(surplus), surplus > 0);
    });
  }

  loadEarlier() {
    return this.#inTurn(async () => {
      const wanted = Math.max(this.#floor, this.#start - PAGE_BYTES);
      const { offset, bytes } = await this.#read(wanted, this.#start - wanted);
      if (offset > wanted) this.#floor = offset;
      if (offset >= this.#start || offset + bytes.length < this.#start) return;
      const joined = concat(bytes.subarray(0, this.#start - offset), this.#bytes);
      this.#show(offset, joined.subarray(0, WINDOW_BYTES), offset > this.#floor);
    });
  }

  /** All that the agent still has, up to the current size. */
  async whole() {
    const parts = [];
    for (let [next, size] = [0, this.size]; next < size;) {
      const { offset, bytes } = await this.#read(next, size - next);
      if (bytes.length === 0) break;
      parts.push(new Blob([bytes]));
      next = offset + bytes.length;
    }
    return new Blob(parts);
  }

  /** @param {() => Promise<void>} change Runs after the changes before it. */
  #inTurn(change) {
    const done = this.#queue.then(change);
    this.#queue = done.catch(() => {});
    return done;
  }

  async #jumpToEnd() {
    this.#floor = (await this.#read(0, 1)).offset;
    const { offset, bytes } = await this.#read(Math.max(this.#floor, this.size - PAGE_BYTES), PAGE_BYTES);
    [this.blocks, this.isLoaded] = [[], true];
    this.#show(offset, bytes, offset > this.#floor);
  }

  /**
   * @param {number} offset
   * @param {number} length
   */
  async #read(offset, length) {
    const response = await request(this.#route, { query: { ...this.#query, offset, length } });
    const bytes = new Uint8Array(await response.arrayBuffer());
    this.size = Number(response.headers.get("shoal-file-size"));
    this.hasEnded = response.headers.get("shoal-task-ended") === "true";
    return { offset: Number(response.headers.get("shoal-file-offset")), bytes };
  }

  /**
   * @param {number} start
   * @param {Uint8Array} bytes
   * @param {boolean} isCut Whether the first line may be incomplete.
   */
  #show(start, bytes, isCut) {
    const skipped = isCut ? bytes.subarray(0, BLOCK_BYTES).indexOf(NEWLINE) + 1 : 0;
    [this.#start, this.#bytes] = [start + skipped, bytes.subarray(skipped)];
    const known = new Map(this.blocks.map((block) => [block.offset, block]));
    this.blocks = [];
    for (let offset = this.#start; offset < this.#end;) {
      const [from, old] = [offset - this.#start, known.get(offset)];
      const part = this.#bytes.subarray(from, this.#boundaryAfter(offset));
      // A streaming decoder holds back a character whose last bytes have not arrived.
      const decode = () => parseAnsi(new TextDecoder().decode(part, { stream: true }));
      this.blocks.push(old?.length === part.length ? old : { offset, length: part.length, ...decode() });
      offset += part.length;
    }
  }

  /**
   * The index in `#bytes` at which the block at `offset` ends. It does not depend on the window's position.
   * @param {number} offset
   */
  #boundaryAfter(offset) {
    let at = (Math.floor(offset / BLOCK_BYTES) + 1) * BLOCK_BYTES - this.#start;
    const newline = this.#bytes.subarray(at, at + BLOCK_BYTES).indexOf(NEWLINE);
    if (newline >= 0) return at + newline + 1;
    at += BLOCK_BYTES;
    for (const last = at + 3; at < last && (this.#bytes[at] & 0xc0) === 0x80;) at += 1;
    return at;
  }
}
