/**
 * Talks to the server of `fedbus sweep --dashboard`, which has no gateway and offers only the files in the sweep's
 * folder.
 */
import { sleep } from '../objects/requests';
import { readRecording, type RecordedRun } from '../runs/recording_file';
import { CheckError, parseJson } from '../schemas/checks';
import { SweepState } from '../schemas/generated/results';

/** Milliseconds between requests. `fedbus sweep` writes the state as often. */
const REFRESH_MS = 1_000;
/**
 * A request also fails when the computer is suspended, so only the second failure in a row means that the server has
 * ended.
 */
const FAILURES_AT_END = 2;
/** The status with which the server ends a long poll while it is still running. */
const NO_CONTENT = 204;

/** Return the element that a sweep's server adds to the page. Its content is the sweep's folder. */
const sweepMeta = (): HTMLMetaElement | null => document.querySelector('meta[name="fedbus-sweep"]');

/** Return whether the server of a sweep has served this page. */
export const hasSweep = (): boolean => sweepMeta() !== null;

/** Follows the state of the sweep until its server ends. */
export class ServedSweep {
  /** Null until the server has sent it. */
  state: SweepState | null = null;
  /** Why the state cannot be shown. */
  problem = '';
  /** True if the server has ended. Recordings that are not open can no longer be loaded. */
  hasEnded = false;
  /** The sweep's folder, quoted so that it can be pasted into a shell command. */
  readonly folder = sweepMeta()?.content ?? '';

  constructor(private readonly onChange: () => void) {}

  begin(): void {
    void this.#refresh();
    void this.#awaitEnd();
  }

  /** Poll the state until the sweep simulates no more (`is_over`), or its server has ended. */
  async #refresh(): Promise<void> {
    while (!this.hasEnded && !this.state?.is_over) {
      try {
        const response = await fetch('sweep.json');
        if (!response.ok) throw new CheckError('the sweep has not begun');
        const state = parseJson(await response.text(), SweepState, 'sweep');
        // `#awaitEnd` may have received the final state in the meantime, which this older one must not replace.
        if (this.hasEnded) return;
        this.state = state;
        this.problem = '';
      } catch (error) {
        // Ignore network errors, because `#awaitEnd` decides whether the server has ended.
        if (error instanceof CheckError) this.problem = error.message;
      }
      this.onChange();
      await sleep(REFRESH_MS);
    }
  }

  /** Wait for the response that the server gives when it ends. It contains the last state. */
  async #awaitEnd(): Promise<void> {
    let failures = 0;
    while (failures < FAILURES_AT_END) {
      try {
        const response = await fetch('end');
        failures = 0;
        if (response.status === NO_CONTENT) continue;
        if (response.ok) this.state = parseJson(await response.text(), SweepState, 'sweep');
        break;
      } catch {
        failures += 1;
        await sleep(REFRESH_MS);
      }
    }
    this.hasEnded = true;
    this.problem = '';
    this.onChange();
  }
}

/** Fetch the recording of a run, which has the name of its file. */
export async function fetchSweptRun(run: string): Promise<RecordedRun> {
  let response: Response;
  try {
    response = await fetch(`runs/${encodeURIComponent(run)}.jsonl.gz`);
  } catch {
    throw new CheckError('fedbus sweep has ended, so this page cannot load the run');
  }
  if (!response.ok) throw new CheckError(`${run} has no recording`);
  return readRecording(await response.blob());
}
