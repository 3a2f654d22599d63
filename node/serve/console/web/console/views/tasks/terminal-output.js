// Queues a command's output for a terminal that draws more slowly than the command writes.

/** The output pauses while this many bytes are waiting. */
const PAUSE_BYTES = 256 * 1024;
/** After an interrupt, only this much of the waiting output is kept. */
const KEPT_BYTES = 32 * 1024;
/** A gap in the output of this length ends the skipping. */
const QUIET_MS = 500;

export class OutputQueue {
  /** @type {Uint8Array[]} */
  #pieces = [];
  #bytes = 0;
  #isDrawing = false;
  #isPaused = false;
  #isSkipping = false;
  #lastPush = 0;
  #terminal;
  #setPaused;

  /**
   * @param {import("../../vendor/xterm.js").Terminal} terminal
   * @param {(isPaused: boolean) => void} setPaused
   */
  constructor(terminal, setPaused) {
    this.#terminal = terminal;
    this.#setPaused = setPaused;
  }

  /** @param {Uint8Array} piece */
  push(piece) {
    if (performance.now() - this.#lastPush > QUIET_MS) this.#isSkipping = false;
    this.#lastPush = performance.now();
    this.#pieces.push(piece);
    this.#bytes += piece.length;
    this.#advance();
  }

  /** Skips to the end of a flood of output. The connection's buffers can hold minutes of drawing. */
  interrupt() {
    this.#isSkipping ||= this.#bytes > KEPT_BYTES;
    this.#lastPush = performance.now();
    this.#advance();
  }

  /** Drops the waiting output. */
  clear() {
    [this.#pieces, this.#bytes] = [[], 0];
  }

  #take() {
    const piece = this.#pieces.shift();
    this.#bytes -= piece?.length ?? 0;
    return piece;
  }

  #advance() {
    while (this.#isSkipping && this.#bytes > KEPT_BYTES && this.#pieces.length > 1) this.#take();
    const isPaused = this.#bytes > (this.#isPaused ? PAUSE_BYTES / 2 : PAUSE_BYTES);
    if (isPaused !== this.#isPaused) this.#setPaused((this.#isPaused = isPaused));
    if (this.#isDrawing) return;
    const piece = this.#take();
    if (!piece) return;
    this.#isDrawing = true;
    this.#terminal.write(piece, () => {
      this.#isDrawing = false;
      this.#advance();
    });
  }
}
