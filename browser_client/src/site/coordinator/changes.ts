/** Lets loops wait for a change, or for a pause after a failure. */
import { retryDelayMs } from '../../objects/requests';

/** Longest pause between two attempts, so that a tab returns soon after a long outage. */
const LONGEST_PAUSE_MS = 10_000;

export class Changes {
  #wake = (): void => undefined;
  #next = this.#renewed();

  /** Resolves at the next `notify`. Take it before looking at the state, so that no change is missed. */
  get next(): Promise<void> {
    return this.#next;
  }

  notify(): void {
    this.#wake();
    this.#next = this.#renewed();
  }

  #renewed(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

/** Wait for this many milliseconds, or until the signal aborts. */
export function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    signal.addEventListener('abort', end);
  });
}

/** Wait after the `attempt`-th failure in a row, which counts from 0. */
export const pauseAfter = (attempt: number, signal: AbortSignal): Promise<void> =>
  pause(Math.min(LONGEST_PAUSE_MS, retryDelayMs(attempt)), signal);
