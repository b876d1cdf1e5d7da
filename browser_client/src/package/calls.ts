/** Calls the methods of an object in the package's worker, with progress and cancellation. */
import type { About, Examples, Labels, Row } from './api';
import { watchPolicy } from './content_policy';
import { makeWorker, workerMissing } from './env';
import { FedbusError } from './errors';
import type { LocalModel } from './worker/local_model';
import type { EventName, Labelled, Reply, SentExample, ToWorker } from './worker/messages';

type Method = keyof LocalModel;
type Request<M extends Method> = Parameters<LocalModel[M]>[0];
/** Callbacks by the name of the event, and the signal that ends the call. */
type Listeners = Readonly<Partial<Record<EventName, (value: never) => void> & { signal: AbortSignal }>>;

export class WorkerCalls {
  /** The latest description of the loaded model. */
  about!: About;
  readonly #worker = makeWorker('model');
  readonly #closed = new AbortController();
  #onReply: (reply: Reply) => void = () => undefined;
  #queue: Promise<unknown> = Promise.resolve();

  /** `urls` are those from which the worker loads. */
  constructor(urls: readonly string[]) {
    let hasLoaded = false;
    this.#worker.onmessage = ({ data }: MessageEvent<Reply>) => {
      hasLoaded = true;
      if (data.type === 'blocked') this.close(new FedbusError('content_policy', data.message));
      else if (data.type === 'about') this.about = data.about;
      else this.#onReply(data);
    };
    this.#worker.onerror = ({ message }) => {
      const error = hasLoaded ? new FedbusError('closed', `the worker stopped: ${message}`) : workerMissing();
      // Firefox reports a blocked worker as an error first, and then as a violation.
      setTimeout(() => this.close(error), 50);
    };
    watchPolicy(
      document,
      urls,
      (message) => this.close(new FedbusError('content_policy', message)),
      this.#closed.signal,
    );
  }

  /** Call a method after all earlier calls have ended. The worker checks the names in `options`. */
  call<M extends Method>(
    method: M,
    request: Request<M> | Promise<Request<M>>,
    options: Listeners = {},
  ): Promise<Awaited<ReturnType<LocalModel[M]>>> {
    const earlier = this.#queue;
    const ended = new AbortController();
    const post = (message: ToWorker): void => this.#worker.postMessage(message);
    const result = new Promise((resolve, reject) => {
      let isRunning = false;
      let stop: { readonly reason: unknown } | undefined;
      // The worker stops at its next step. The call ends only then, so that the weights are final when it rejects.
      // A worker that is still loading is closed instead.
      const interrupt = (reason: unknown): void => {
        stop ??= { reason };
        if (isRunning && method !== 'load') post({ type: 'interrupt' });
        else reject(reason);
      };
      const onAbort = (signal: AbortSignal | undefined, handle: (reason: unknown) => void): void => {
        signal?.addEventListener('abort', () => handle(signal.reason), ended);
        if (signal?.aborted) handle(signal.reason);
      };
      onAbort(this.#closed.signal, reject);
      onAbort(options.signal, interrupt);
      Promise.all([request, earlier]).then(([request]) => {
        if (stop) return;
        isRunning = true;
        this.#onReply = (reply) => {
          if (reply.type === 'event') {
            try {
              if (!stop) options[reply.name]?.(reply.value as never);
            } catch (error) {
              interrupt(error);
            }
          } else if (stop) reject(stop.reason);
          else if (reply.type === 'result') resolve(reply.value);
          else if (reply.type === 'error') reject(new FedbusError(reply.code, reply.message, reply.hint));
        };
        try {
          post({ type: 'call', method, request, options: typeof options === 'object' && Object.keys(options) });
        } catch (error) {
          const hint = 'Give images, arrays or strings. An image of another site needs `crossorigin`.';
          reject(new FedbusError('examples', (error as Error).message, hint));
        }
      }, reject);
    }).finally(() => ended.abort());
    this.#queue = Promise.allSettled([earlier, result]).then(() => undefined);
    return result as Promise<Awaited<ReturnType<LocalModel[M]>>>;
  }

  /** End the worker. Unfinished and later calls reject with `reason`. */
  close(reason: unknown = new FedbusError('closed', 'the model was closed')): void {
    this.#worker.terminate();
    this.#closed.abort(reason);
  }
}

/** Return an array with the items of a list. Throws FedbusError if the value is not a list. */
function listOf<T>(values: Iterable<T> | ArrayLike<T>, what: 'examples' | 'labels'): T[] {
  if (typeof values === 'object' && values !== null && (Symbol.iterator in values || 'length' in values)) {
    return Array.from(values);
  }
  throw new FedbusError(what, `the ${what} are not a list`, 'Put a single one into an array, too.');
}

/** Return examples in a form that the worker can receive. Vectors and elements are copied as they are now. */
export async function sendable(examples: Examples): Promise<SentExample[]> {
  const copies = listOf(examples, 'examples').map(async (example, index) => {
    // A copy also replaces the proxies of Vue and others, which a worker cannot receive.
    if (Array.isArray(example) || ArrayBuffer.isView(example)) return (example as number[]).slice();
    if (Object.prototype.toString.call(example) === '[object Object]') return { ...(example as Row) };
    if (!(example instanceof EventTarget)) return example as SentExample;
    try {
      if (example instanceof HTMLImageElement && !example.complete) await example.decode();
      return await createImageBitmap(example);
    } catch {
      const hint = 'Wait until it has loaded. An SVG file needs `width` and `height`.';
      throw new FedbusError('examples', `example ${index} shows no image`, hint);
    }
  });
  return Promise.all(copies);
}

export async function labelled(examples: Examples, labels: Labels): Promise<Labelled> {
  return { labels: listOf(labels, 'labels'), examples: await sendable(examples) };
}
