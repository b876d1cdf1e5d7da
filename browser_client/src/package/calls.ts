/** Calls the methods of the `LocalModel` in a worker. Calls run one at a time, so messages need no ids. */
import type { About } from './api';
import { watchPolicy } from './content_policy';
import { makeWorker, workerMissing } from './env';
import { FedbusError } from './errors';
import type { LocalModel } from './worker/local_model';
import type { EventName, Reply, ToWorker } from './worker/messages';

type Method = keyof LocalModel;
type Request<M extends Method> = Parameters<LocalModel[M]>[0];
type Result<M extends Method> = Awaited<ReturnType<LocalModel[M]>>;
/** Callbacks by the name of the event, and the signal that ends the call. */
type Listeners = Readonly<Partial<Record<EventName, (value: never) => void> & { signal: AbortSignal }>>;

/**
 * Milliseconds to wait before a worker's error is reported. If the Content Security Policy blocks the worker, Firefox
 * fires a bare error first. The violation that follows explains more, and the first reason given to `close` counts.
 */
const WAIT_FOR_VIOLATION_MS = 50;

export class WorkerCalls {
  /** The latest description of the loaded model. */
  about!: About;
  readonly #worker = makeWorker('model');
  readonly #closed = new AbortController();
  /** Receives the replies to the running call. */
  #onReply: (reply: Reply) => void = () => undefined;
  /** Resolves when all calls so far have ended. */
  #queue: Promise<unknown> = Promise.resolve();

  /**
   * `urls` are those from which the worker loads. If the page's policy blocks one, all calls fail with an explanation.
   */
  constructor(urls: readonly string[]) {
    const onBlocked = (message: string): void => this.close(new FedbusError('content_policy', message));
    let hasLoaded = false;
    this.#worker.onmessage = ({ data }: MessageEvent<Reply>) => {
      hasLoaded = true;
      if (data.type === 'blocked') onBlocked(data.message);
      else if (data.type === 'about') this.about = data.about;
      else this.#onReply(data);
    };
    this.#worker.onerror = ({ message }) => {
      const error = hasLoaded ? new FedbusError('closed', `the worker stopped: ${message}`) : workerMissing();
      setTimeout(() => this.close(error), WAIT_FOR_VIOLATION_MS);
    };
    watchPolicy(document, urls, onBlocked, this.#closed.signal);
  }

  /**
   * Call a method after all earlier calls have ended. `options` is the object that the page gave to the public method.
   * Its callbacks and signal are used here. The worker gets only its keys, so that it can refuse unknown options.
   */
  call<M extends Method>(
    method: M,
    request: Request<M> | Promise<Request<M>>,
    options: Listeners = {},
  ): Promise<Result<M>> {
    const earlier = this.#queue;
    const ended = new AbortController();
    const result = this.#run(method, request, earlier, options, ended).finally(() => ended.abort());
    // An interrupted call can reject while earlier ones still run, so the next call must wait for both.
    this.#queue = Promise.allSettled([earlier, result]).then(() => undefined);
    return result as Promise<Result<M>>;
  }

  /**
   * Send a request after the `earlier` calls, and return the result. The page interrupts the call by aborting its
   * signal, or by throwing in a callback. `ended` aborts after the call, which removes the listeners.
   */
  #run(
    method: Method,
    request: unknown,
    earlier: Promise<unknown>,
    options: Listeners,
    ended: AbortController,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      let isRunning = false;
      let interruption: { readonly reason: unknown } | undefined;

      // The worker stops at its next step. The call ends only then, so that the weights are final when it rejects.
      // A call that is still queued rejects at once. So does `load`, whose caller then closes the worker.
      const interrupt = (reason: unknown): void => {
        interruption ??= { reason };
        if (isRunning && method !== 'load') this.#post({ type: 'interrupt' });
        else reject(reason);
      };

      const onEvent = (name: EventName, value: unknown): void => {
        try {
          if (!interruption) options[name]?.(value as never);
        } catch (error) {
          interrupt(error);
        }
      };

      const onReply = (reply: Reply): void => {
        if (reply.type === 'event') onEvent(reply.name, reply.value);
        else if (interruption) reject(interruption.reason);
        else if (reply.type === 'result') resolve(reply.value);
        else if (reply.type === 'error') reject(new FedbusError(reply.code, reply.message, reply.hint));
      };

      const send = (request: unknown): void => {
        if (interruption) return;
        isRunning = true;
        this.#onReply = onReply;
        try {
          // False tells the worker that the page gave something other than an object.
          const optionNames = typeof options === 'object' && Object.keys(options);
          this.#post({ type: 'call', method, request, options: optionNames });
        } catch (error) {
          // `postMessage` throws for an example that the browser cannot copy to a worker.
          const hint = 'Give images, arrays or strings. An image of another site needs `crossorigin`.';
          reject(new FedbusError('examples', (error as Error).message, hint));
        }
      };

      onAbort(this.#closed.signal, reject, ended);
      onAbort(options.signal, interrupt, ended);
      Promise.all([request, earlier]).then(([prepared]) => send(prepared), reject);
    });
  }

  #post(message: ToWorker): void {
    this.#worker.postMessage(message);
  }

  /** End the worker. Unfinished and later calls reject with `reason`. */
  close(reason: unknown = new FedbusError('closed', 'the model was closed')): void {
    this.#worker.terminate();
    this.#closed.abort(reason);
  }
}

/** Call `handle` when a signal aborts, or now if it has. Stop listening when `ended` aborts. */
function onAbort(signal: AbortSignal | undefined, handle: (reason: unknown) => void, ended: AbortController): void {
  signal?.addEventListener('abort', () => handle(signal.reason), ended);
  if (signal?.aborted) handle(signal.reason);
}
