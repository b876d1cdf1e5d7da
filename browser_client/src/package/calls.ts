/** Calls the methods of an object in the package's worker, with progress and cancellation. */
import type { Examples, Labels } from './api';
import { watchPolicy } from './content_policy';
import { makeWorker, workerMissing } from './env';
import { FedbusError } from './errors';
import type { LocalModel } from './worker/local_model';
import type { Call, Labelled, Reply, SentExample, ToWorker } from './worker/messages';

type Method = keyof LocalModel;
type Request<M extends Method> = Parameters<LocalModel[M]>[0];
/** Callbacks by the name of the event, and the signal that ends the call. */
type Listeners = Readonly<
  Partial<Record<Parameters<Call['emit']>[0], (value: never) => void> & { signal: AbortSignal }>
>;

export class WorkerCalls {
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

  /** Call a method after all earlier calls have ended. */
  call<M extends Method>(
    method: M,
    request: Request<M> | Promise<Request<M>>,
    listeners: Listeners = {},
  ): Promise<Awaited<ReturnType<LocalModel[M]>>> {
    const earlier = this.#queue;
    const result = Promise.all([request, earlier]).then(([ready]) => this.#call(method, ready, listeners));
    this.#queue = Promise.allSettled([earlier, result]).then(() => undefined);
    return result as Promise<Awaited<ReturnType<LocalModel[M]>>>;
  }

  /** End the worker. Unfinished and later calls reject with `reason`. */
  close(reason: unknown = new FedbusError('closed', 'the model was closed')): void {
    this.#worker.terminate();
    this.#closed.abort(reason);
  }

  async #call(method: Method, request: unknown, listeners: Listeners): Promise<unknown> {
    const { signal } = listeners;
    const closed = this.#closed.signal;
    closed.throwIfAborted();
    signal?.throwIfAborted();
    const ended = new AbortController();
    const post = (message: ToWorker): void => this.#worker.postMessage(message);
    return new Promise((resolve, reject) => {
      // The worker stops at its next step. The call ends only then, so that the weights are final when it rejects.
      let stop: { readonly reason: unknown } | null = null;
      const interrupt = (reason: unknown): void => {
        stop ??= { reason };
        post({ type: 'interrupt' });
      };
      signal?.addEventListener('abort', () => interrupt(signal.reason), { signal: ended.signal });
      closed.addEventListener('abort', () => reject(closed.reason), { signal: ended.signal });
      this.#onReply = (reply) => {
        if (reply.type === 'event') {
          try {
            if (stop === null) listeners[reply.name]?.(reply.value as never);
          } catch (error) {
            interrupt(error);
          }
        } else if (stop !== null) reject(stop.reason);
        else if (reply.type === 'result') resolve(reply.value);
        else if (reply.type === 'error') reject(new FedbusError(reply.code, reply.message, reply.hint));
      };
      try {
        post({ type: 'call', method, request });
      } catch (error) {
        const hint = 'An image of another site needs `crossorigin`, and that site must allow it.';
        reject(new FedbusError('examples', (error as Error).message, hint));
      }
    }).finally(() => ended.abort());
  }
}

/** Return an array with the items of a list. Throws FedbusError if the value is not a list. */
function listOf<T>(values: Iterable<T> | ArrayLike<T>, what: 'examples' | 'labels'): T[] {
  if (typeof values === 'object' && values !== null && (Symbol.iterator in values || 'length' in values)) {
    return Array.from(values);
  }
  throw new FedbusError(what, `the ${what} are not a list`, 'Put a single one into an array, too.');
}

/** Return examples in a form that the worker can receive. Elements become bitmaps of what they show now. */
export async function sendable(examples: Examples): Promise<SentExample[]> {
  const copies = listOf(examples, 'examples').map(async (example, index) => {
    if (!(example instanceof EventTarget)) return example as SentExample;
    try {
      if (example instanceof HTMLImageElement && !example.complete) await example.decode();
      return await createImageBitmap(example);
    } catch {
      throw new FedbusError('examples', `example ${index} shows no image`, 'Wait until it has loaded.');
    }
  });
  return Promise.all(copies);
}

export async function labelled(examples: Examples, labels: Labels): Promise<Labelled> {
  return { labels: listOf(labels, 'labels'), examples: await sendable(examples) };
}
