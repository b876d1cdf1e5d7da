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
  /** The JSON of the newest report, or empty while there is nothing to send. */
  #latest = '';
  /** The JSON of the report that has arrived or is on its way, or empty if it is unknown what the laptop has. */
  #delivered = '';
  #isSending = false;

  constructor(
    private readonly fetchFrom: typeof fetch,
    private readonly wait = sleep,
  ) {}

  /**
   * Send a report unless the laptop already has it, and retry until it arrives.
   *
   * A hidden page (`is_away`) reports that once, without retries. The pupil may have opened the lesson in another tab,
   * whose reports this page must not overwrite.
   */
  send(report: PhoneReport): void {
    if (!report.is_away) {
      this.#latest = JSON.stringify(report);
      void this.#deliver();
    } else if (this.#latest !== '') {
      this.stop();
      // Do not wait for an earlier request, because the phone may freeze the hidden page before that ends.
      void this.#post(JSON.stringify(report));
    }
  }

  /** Make the next `send` post even an unchanged report. Call this if the laptop may lack it, as after an outage. */
  doubt(): void {
    this.#delivered = '';
  }

  /** Send nothing until the next `send`. */
  stop(): void {
    this.#latest = this.#delivered = '';
  }

  /** Post the newest report until it has arrived. If the loop is already running, it picks up the new report itself. */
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

  /** Post a report once, and return whether the laptop has accepted it. */
  async #post(body: string): Promise<boolean> {
    const headers = { 'content-type': 'application/json' };
    const init = { method: 'POST', body, headers, keepalive: true, signal: AbortSignal.timeout(TIMEOUT_MS) };
    const response = await this.fetchFrom('lesson/phone', init).catch(() => null);
    return response?.ok ?? false;
  }
}
