/** Counts the files of a pass, and estimates the time that is left. */

export interface Progress {
  /** Photos that are finished, whether new, known or unreadable. */
  readonly done: number;
  readonly total: number;
  /** Null until the speed is known. */
  readonly secondsLeft: number | null;
}

/** The first photos also wait for the encoder to warm up. */
const FEWEST_FOR_A_SPEED = 8;
/** The estimate rests on this many of the latest photos, because a device slows down when it gets warm. */
const MOST_FOR_A_SPEED = 200;

export class Counter {
  /** When the latest new photos were finished, in milliseconds. Known ones say nothing about the others' time. */
  readonly #times: number[] = [];

  constructor(
    private done: number,
    private readonly total: number,
  ) {}

  count(wasEncoded: boolean, now = performance.now()): void {
    this.done += 1;
    if (wasEncoded) this.#times.push(now);
    if (this.#times.length > MOST_FOR_A_SPEED + 1) this.#times.shift();
  }

  get progress(): Progress {
    const { done, total } = this;
    const timed = this.#times.length - 1;
    if (timed < FEWEST_FOR_A_SPEED) return { done, total, secondsLeft: null };
    const secondsEach = (this.#times.at(-1)! - this.#times[0]!) / timed / 1000;
    return { done, total, secondsLeft: secondsEach * (total - done) };
  }
}
