/** Schedules a visitor's polls of the run. They take turns, so that no old response follows a newer one. */
import { sleep } from '../../objects/requests';

/** Milliseconds between two polls. */
const POLL_MS = 2_000;
/** After this many intervals without a change, polling slows down by this factor. */
const QUIET_POLLS = 5;

export class Polls {
  /** The number of intervals since the last call of `speedUp`. */
  #quiet = 0;
  #last = Promise.resolve();
  /** The poll that waits for its turn, if any. */
  #next: Promise<void> | null = null;
  /** The number of unfinished calls of `after`. */
  #awaited = 0;

  /** `poll` handles its own failures. */
  constructor(private readonly poll: () => Promise<void>) {}

  /** False while something has happened that the last poll does not reflect. */
  get isCurrent(): boolean {
    return this.#awaited === 0;
  }

  /** Poll at intervals while `isNeeded`, and whenever the device comes online, until `signal` aborts. */
  async repeat(isNeeded: () => boolean, signal: AbortSignal): Promise<void> {
    addEventListener('online', () => void this.now(), { signal });
    for (;;) {
      await sleep(POLL_MS);
      if (signal.aborted) return;
      if (!isNeeded()) continue;
      this.#quiet += 1;
      if (this.#quiet < QUIET_POLLS || this.#quiet % QUIET_POLLS === 0) await this.now();
    }
  }

  /** Return to the short interval, because the ledger or the run has changed. */
  speedUp(): void {
    this.#quiet = 0;
  }

  /** Resolve after a poll that begins no earlier than now. */
  now(): Promise<void> {
    this.#next ??= this.#last.then(() => {
      this.#next = null;
      return this.poll();
    });
    this.#last = this.#next;
    return this.#next;
  }

  /** Poll once `change` is done. Until then, `isCurrent` is false. */
  async after(change?: Promise<void>): Promise<void> {
    this.#awaited += 1;
    await change;
    await this.now();
    this.#awaited -= 1;
  }
}
