/** Posts a site's messages one at a time, each after its entry in the log. */
import type { Requests } from './requests';
import type { Log } from './sent_log';

export class Outbox {
  #queue: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly requests: Requests,
    private readonly signal: AbortSignal,
  ) {}

  /** Make one attempt, unless `mayLeave` turns false before. Return whether the message was posted. */
  post(log: Log, path: string, body: string, mayLeave = (): boolean => true): Promise<boolean> {
    const isAllowed = (): boolean => !this.signal.aborted && mayLeave();
    const posted = this.#queue.then(async () => {
      if (!isAllowed()) return false;
      await log(`/${path}`, JSON.parse(body) as object);
      if (!isAllowed()) return false;
      await this.requests.text(path, {}, this.signal, body);
      return true;
    });
    this.#queue = posted.catch(() => undefined);
    return posted;
  }
}
