/** Keeps up the duties of a run. Each has a separate loop, so that a slow download cannot delay a withdrawal. */
import { RefusalError } from '../../privacy/policy';
import { messageOf } from '../../training/engine';
import { type Changes, pauseAfter } from './changes';
import { DeniedError, isOutage } from './requests';

export type DutyName = 'feed' | 'join' | 'answer' | 'request' | 'note' | 'model' | 'scores';

export class Duties {
  /** A duty rests while its error is in here, so that nothing is requested in a loop. */
  readonly failures = new Map<DutyName, unknown>();

  constructor(
    private readonly changes: Changes,
    private readonly signal: AbortSignal,
    private readonly onError: (name: DutyName, error: unknown) => void,
  ) {}

  /** Call `doWhatIsDue` after each change, and after a pause if it meets an outage. This never rejects. */
  async keepUp(name: DutyName, doWhatIsDue: () => Promise<void>): Promise<void> {
    let outages = 0;
    while (!this.signal.aborted) {
      let next = this.changes.next;
      try {
        if (!this.failures.has(name)) await doWhatIsDue();
        outages = 0;
      } catch (error) {
        if (isOutage(error)) next = pauseAfter(outages++, this.signal);
        else this.onError(name, error);
      }
      await next;
    }
  }
}

/** Return the error of a duty in words for the owner. */
export function failureText(error: unknown): string {
  if (error instanceof RefusalError) return `Nothing was sent, because ${error.message}. Tell the coordinator.`;
  if (error instanceof DeniedError) return `The coordinator answers: ${error.message}.`;
  return messageOf(error);
}
