/** The page's end of Python's worker. */
import type { Call, Failure, FromWorker, Start } from './messages.ts';
import { type Python, type PythonAnswer, PythonError, PythonStopped } from './python.ts';

const EXPLANATIONS: Readonly<Record<Failure, string>> = {
  download: 'A part of this page could not be downloaded. Check your connection, and reload the page.',
  start: 'This page could not start its calculations. Close other tabs and reload it, or use a newer browser.',
  crash: 'The calculations have stopped, perhaps for lack of memory. Close other tabs, and reload the page.',
};

/** What is needed of a worker. */
export type PythonWorker = Pick<Worker, 'postMessage' | 'terminate' | 'onmessage' | 'onerror'>;

/** A promise with the functions that settle it. */
class Awaited<T> {
  resolve!: (value: T) => void;
  reject!: (error: Error) => void;
  readonly promise = new Promise<T>((resolve, reject) => Object.assign(this, { resolve, reject }));
}

function transferable(buffer: ArrayBuffer | ArrayBufferView): ArrayBuffer {
  if (!ArrayBuffer.isView(buffer)) return buffer;
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.byteLength).slice().buffer;
}

/** Python in this worker, which runs `worker.ts`. */
export class PythonInWorker implements Python {
  readonly #worker: PythonWorker;
  readonly #ready = new Awaited<void>();
  readonly #stopped = new Awaited<PythonStopped>();
  readonly #calls: Awaited<PythonAnswer>[] = [];
  #isReady = false;
  #end: PythonStopped | undefined;
  readonly ready = this.#ready.promise;
  readonly stopped = this.#stopped.promise;

  constructor(worker: PythonWorker, start: Start, onFetched: (bytes: number) => void) {
    this.#worker = worker;
    // A caller may rely on the errors of its calls instead.
    this.ready.catch(() => {});
    worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
      if (this.#end) return;
      if ('fetchedBytes' in data) onFetched(data.fetchedBytes);
      else if ('answer' in data) this.#calls.shift()!.resolve(data.answer);
      else if ('raised' in data) this.#calls.shift()!.reject(new PythonError(data.raised));
      else if ('failure' in data) this.#fail(data.failure, data.detail);
      else this.#becomeReady();
    };
    // The event has no message if the worker's script did not arrive.
    worker.onerror = ({ message }) => this.#fail(this.#isReady ? 'crash' : message ? 'start' : 'download', message);
    worker.postMessage(start);
  }

  async call(method: string, json: string, given: readonly (ArrayBuffer | ArrayBufferView)[] = []) {
    if (this.#end) throw this.#end;
    const buffers = given.map(transferable);
    this.#worker.postMessage({ method, json, buffers } satisfies Call, buffers);
    const answer = new Awaited<PythonAnswer>();
    this.#calls.push(answer);
    return answer.promise;
  }

  close(): void {
    this.#stop(new PythonStopped('The calculations of this page were ended. Reload the page to go on.'));
  }

  #becomeReady(): void {
    this.#isReady = true;
    this.#ready.resolve();
  }

  #fail(failure: Failure, detail: string | undefined): void {
    if (this.#end) return;
    const error = new PythonStopped(EXPLANATIONS[failure], { cause: detail });
    console.error(error.message, detail);
    this.#stop(error);
    this.#stopped.resolve(error);
  }

  #stop(error: PythonStopped): void {
    this.#end ??= error;
    this.#worker.terminate();
    for (const awaited of [this.#ready, ...this.#calls.splice(0)]) awaited.reject(error);
  }
}
