/**
 * A web worker that is re-created if it fails to load. A new worker fetches its modules again, so a failed request is
 * not final.
 */
import { MAX_RETRIES, retryDelayMs } from '../objects/requests';
import { NOT_LOADED } from './fault';
import { STALLED } from './start_worker';

/** The members of Worker that are used, so that tests can supply a fake. */
export type WorkerLike = Pick<Worker, 'postMessage' | 'terminate' | 'onmessage' | 'onerror'>;

export class RestartingWorker {
  #worker: WorkerLike;
  #attempt = 0;
  #ended = false;
  /**
   * Messages to send again after a restart. Null after the first message from the worker, which proves that it has
   * loaded.
   */
  #unconfirmed: unknown[] | null = [];

  /** `onCrash` receives the browser's error message if the worker never loads, or fails later. */
  constructor(
    private readonly make: () => WorkerLike,
    private readonly onMessage: (data: unknown) => void,
    private readonly onCrash: (reason: string) => void,
    private readonly later: (work: () => void, ms: number) => void = (work, ms) => void setTimeout(work, ms),
  ) {
    this.#worker = this.#create();
  }

  post(message: unknown): void {
    this.#unconfirmed?.push(message);
    this.#worker.postMessage(message);
  }

  /** Terminate the worker, and do not restart it. */
  end(): void {
    this.#ended = true;
    this.#worker.onmessage = this.#worker.onerror = null;
    this.#worker.terminate();
  }

  #create(): WorkerLike {
    const worker = this.make();
    worker.onmessage = ({ data }: MessageEvent<unknown>) => {
      this.#unconfirmed = null;
      this.onMessage(data);
    };
    worker.onerror = (error) => {
      const hasWaitedEnough = this.#attempt >= MAX_RETRIES || error.message === STALLED;
      // A worker that has loaded is not restarted, because its state would be lost.
      if (this.#unconfirmed === null || hasWaitedEnough) {
        // The browser gives no message for a script that could not be fetched.
        this.onCrash(error.message || `it ${NOT_LOADED}`);
        return;
      }
      error.preventDefault();
      worker.onmessage = worker.onerror = null;
      worker.terminate();
      const delay = retryDelayMs(this.#attempt);
      this.#attempt += 1;
      this.later(() => this.#restart(), delay);
    };
    return worker;
  }

  #restart(): void {
    if (this.#ended) return;
    this.#worker = this.#create();
    for (const message of this.#unconfirmed ?? []) this.#worker.postMessage(message);
  }
}
