/** The run's image encoder, as the page sees it. It takes memory only while it is in use. */
import type { Manifest } from '../../schemas/generated/manifest';
import type { Target } from '../../training/image_files';
import { Caller, PassError } from './calls';
import type { ENCODING } from './encoding';
import { encoderKey, inputOf, planOf, sizeOfFiles } from './plan';
import WORKER_URL from './worker.ts?worker&url';

/** The photos in one call. With fewer, the threads wait for each other more often. */
export const BATCH = 4;
/** The worker has its next batch already, so it does not wait while the page draws. */
const MOST_OPEN_CALLS = 2;
/** Milliseconds after the last use at which the memory is freed. Opening it again takes about a second. */
const IDLE_MS = 20_000;
const MOST_THREADS = 8;
const CLOSED = 'The model was closed.';

export interface EncoderOptions {
  readonly manifest: Manifest;
  /** The gateway's URL, with a slash at its end. */
  readonly gateway: string;
  readonly token: string;
  /** Gets the bytes that have arrived. They equal `total` once the encoder is ready, also if nothing was downloaded. */
  readonly onDownload?: (loaded: number, total: number) => void;
}

type Worker = Caller<typeof ENCODING>;
type Features = Float32Array<ArrayBuffer>;

interface Waiting {
  readonly pixels: Uint8Array<ArrayBuffer>;
  readonly signal: AbortSignal | undefined;
  resolve(features: Features): void;
  reject(error: unknown): void;
}

/** Threads share memory, which needs an isolated page. With many cores, one stays free for the page. */
function threadCount(): number {
  const cores = crossOriginIsolated ? navigator.hardwareConcurrency : 1;
  return cores <= 4 ? cores : Math.min(MOST_THREADS, cores - 1);
}

/** The methods throw PassError. After one, the next call starts afresh. */
export class Encoder {
  /** The name under which the record has its features. */
  readonly key: string;
  readonly input: Target;
  /** The number of a photo's features. */
  readonly width: number;
  #worker: Worker | null = null;
  #loading: Promise<Worker> | null = null;
  readonly #waiting: Waiting[] = [];
  #idle: ReturnType<typeof setTimeout> | undefined;

  /** This downloads nothing. Throws PassError if the model takes no photos, which `whyNoEncoder` tells beforehand. */
  constructor(private readonly options: EncoderOptions) {
    this.key = encoderKey(options.manifest);
    this.input = inputOf(options.manifest);
    this.width = options.manifest.step!.features[0]!;
  }

  /** Download and open the encoder now. Otherwise the first new photo does that. */
  async load(): Promise<void> {
    this.#sendNext(await this.#loaded());
  }

  /** Return the features of a photo's pixels. Simultaneous calls are computed together. */
  async encode(pixels: Uint8Array<ArrayBuffer>, signal?: AbortSignal): Promise<Features> {
    clearTimeout(this.#idle);
    const worker = await this.#loaded();
    if (worker !== this.#worker) throw new PassError(CLOSED);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ pixels, signal, resolve, reject });
      this.#sendNext(worker);
    });
  }

  /** Free the memory now, and end a download. Open calls fail, and a later one opens the encoder again. */
  release(reason = new PassError(CLOSED)): void {
    clearTimeout(this.#idle);
    this.#worker?.end(reason.message);
    this.#worker = null;
    this.#loading = null;
    for (const { reject } of this.#waiting.splice(0)) reject(reason);
  }

  #loaded(): Promise<Worker> {
    return (this.#loading ??= this.#open());
  }

  async #open(): Promise<Worker> {
    const { manifest, gateway, token, onDownload } = this.options;
    let total = 0;
    const worker: Worker = new Caller(WORKER_URL, 'photo-encoder', (bytes) => {
      onDownload?.(Math.min(bytes, total - 1), total);
    });
    this.#worker = worker;
    const folders = {
      objectsFolder: new URL('objects/', gateway).href,
      wasmFolder: new URL('./', document.baseURI).href,
    };
    try {
      const plan = await planOf(manifest);
      total = sizeOfFiles(plan);
      await worker.call('open', { manifest, plan, token, threads: threadCount(), ...folders });
    } catch (error) {
      this.#fail(worker, error);
      throw error;
    }
    onDownload?.(total, total);
    return worker;
  }

  #sendNext(worker: Worker): void {
    if (worker !== this.#worker) return;
    clearTimeout(this.#idle);
    while (this.#waiting[0]?.signal?.aborted) this.#waiting.shift()!.reject(new PassError('The pass was stopped.'));
    const { length } = this.#waiting;
    const isIdle = worker.openCalls === 0;
    if (isIdle && length === 0) this.#idle = setTimeout(() => this.release(), IDLE_MS);
    else if (isIdle || (length >= BATCH && worker.openCalls < MOST_OPEN_CALLS)) void this.#send(worker);
  }

  async #send(worker: Worker): Promise<void> {
    const batch = this.#waiting.splice(0, BATCH);
    const photos = batch.map(({ pixels }) => pixels);
    try {
      const rows = await worker.call('encode', photos);
      batch.forEach(({ resolve }, index) => resolve(rows[index]!));
      this.#sendNext(worker);
    } catch (error) {
      for (const { reject } of batch) reject(error);
      this.#fail(worker, error);
    }
  }

  #fail(worker: Worker, error: unknown): void {
    if (worker === this.#worker) this.release(error as PassError);
  }
}
