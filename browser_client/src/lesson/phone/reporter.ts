/**
 * Delivers the latest report of a pupil's phone to the teacher's laptop, over a Wi-Fi that may lose requests. A report
 * has counts and states, such as the number of photos, and never a photo.
 */
import { sleep } from '../../objects/requests';
import type { PhoneReport } from '../../schemas/generated/lesson';

const TIMEOUT_MS = 8_000;
const RETRY_MS = 1_000;

/** Sends one report at a time, so that an earlier one cannot replace a later one. */
export class Reporter {
  /** The JSON of the newest report, and of the one that the lesson has or is being sent. Empty stands for none. */
  #latest = '';
  #delivered = '';
  #isSending = false;

  constructor(
    private readonly fetchFrom: typeof fetch,
    private readonly wait = sleep,
  ) {}

  /**
   * Send a report unless the lesson has it, and repeat that until it arrives. A hidden page sends one report and then
   * none, because another tab may use the seat now.
   */
  send(report: PhoneReport): void {
    if (!report.is_away) {
      this.#latest = JSON.stringify(report);
      void this.#deliver();
    } else if (this.#latest !== '') {
      this.stop();
      // The phone may freeze the page before an earlier request ends.
      void this.#post(JSON.stringify(report));
    }
  }

  /** Let the next `send` repeat its report, because the lesson may have another one. */
  doubt(): void {
    this.#delivered = '';
  }

  /** Send nothing until the next `send`. */
  stop(): void {
    this.#latest = this.#delivered = '';
  }

  async #deliver(): Promise<void> {
    if (this.#isSending) return;
    this.#isSending = true;
    while (this.#latest !== '' && this.#latest !== this.#delivered) {
      this.#delivered = this.#latest;
      if (await this.#post(this.#latest)) continue;
      this.doubt();
      await this.wait(RETRY_MS);
    }
    this.#isSending = false;
  }

  async #post(body: string): Promise<boolean> {
    const headers = { 'content-type': 'application/json' };
    const init = { method: 'POST', body, headers, keepalive: true, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const response = await this.fetchFrom('lesson/phone', init).catch(() => null);
    return response?.ok ?? false;
  }
}
