/** Lets the page call the functions of a worker. */
import { messageOf } from '../../training/engine';
import { RestartingWorker } from '../../training/restarting_worker';
import { LOADED, startWorker } from '../../training/start_worker';
import { type Cause, UnreadableError } from './unreadable';

/** The photos cannot be passed. The message is for the owner. */
export class PassError extends Error {
  override readonly name = 'PassError';
}

type Functions = Record<string, (...values: never[]) => Promise<unknown>>;
interface Call {
  readonly method: string;
  readonly values: never[];
}
type Message =
  { readonly result: unknown } | { readonly cause: Cause } | { readonly error: string } | { readonly progress: number };

const failure = (reason: string): string =>
  `The browser could not read the photos (${reason}). Close other tabs, reload the page, and choose the photos again.`;
const post = (message: Message): void => self.postMessage(message);

/** Tell the page how far the present call is. */
export const reportProgress = (progress: number): void => post({ progress });

/** Answer the page's calls in this worker. One runs at a time, which limits the memory. */
export function serveCalls(functions: Functions): void {
  let last = Promise.resolve();
  const answer = async ({ method, values }: Call): Promise<void> => {
    try {
      post({ result: await functions[method]!(...values) });
    } catch (error) {
      if (error instanceof UnreadableError) post({ cause: error.cause });
      else post({ error: error instanceof PassError ? error.message : failure(messageOf(error)) });
    }
  };
  self.onmessage = ({ data }: MessageEvent<Call>) => (last = last.then(() => answer(data)));
  self.postMessage(LOADED);
}

/** A worker that serves the functions `F`. Calls reject with UnreadableError or PassError. */
export class Caller<F extends Functions> {
  readonly #worker: RestartingWorker;
  /** The worker answers in the order of the calls. */
  readonly #open: { resolve(result: unknown): void; reject(error: Error): void }[] = [];
  #end: PassError | null = null;

  constructor(
    url: string,
    name: string,
    private readonly onProgress: (progress: number) => void = () => undefined,
  ) {
    this.#worker = new RestartingWorker(
      () => startWorker(url, name),
      (message) => this.#receive(message as Message),
      (reason) => this.end(failure(reason)),
    );
  }

  get openCalls(): number {
    return this.#open.length;
  }

  call<Name extends keyof F>(method: Name, ...values: Parameters<F[Name]>): Promise<Awaited<ReturnType<F[Name]>>> {
    if (this.#end !== null) return Promise.reject(this.#end);
    return new Promise((resolve, reject) => {
      this.#worker.post({ method, values });
      this.#open.push({ resolve, reject });
    });
  }

  /** Free the worker's memory, and reject the open calls. */
  end(message = 'The photos are no longer being read.'): void {
    this.#end ??= new PassError(message);
    this.#worker.end();
    for (const { reject } of this.#open.splice(0)) reject(this.#end);
  }

  #receive(message: Message): void {
    if ('progress' in message) return this.onProgress(message.progress);
    const { resolve, reject } = this.#open.shift()!;
    if ('result' in message) resolve(message.result);
    else reject('cause' in message ? new UnreadableError(message.cause) : new PassError(message.error));
  }
}
