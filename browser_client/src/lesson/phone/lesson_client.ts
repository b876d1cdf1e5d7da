/**
 * The training client of a pupil's phone, which takes part in the lesson's run as a visitor. It adds to `TabClient` the
 * conversion of photos, and guesses for them.
 */
import type { GatewayApi } from '../../gateway/api';
import { bytesOf } from '../../schemas/bytes';
import { MOST_THINGS } from '../../schemas/generated/lesson';
import { type ImageSpec, Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { TabClient } from '../../tab/tab_client';
import { type Target, targetOf, toImages } from '../../training/image_files';
import type { Guess } from '../../training/logits';
import type { WorkerLike } from '../../training/restarting_worker';
import { writeImages } from '../../training/shards';
import { startPageWorker } from '../../training/page_worker';
import type { TrainerEvent } from '../../training/trainer';

const TICK_MS = 1_000;

/** The guesses for each photo, the best first. */
export type Guesses = readonly (readonly Guess[])[];
export type Photos = readonly (Blob | ImageData)[];

export class LessonClient extends TabClient {
  readonly #api: GatewayApi;
  /** The size of image that the model takes, with the digest of the model's manifest. */
  #target: { readonly artifacts: string; readonly target: Target } | null = null;
  /** The converted pixels of each photo, in the size of `#target`. */
  #pixels = new WeakMap<object, Uint8Array>();
  /** Settles the promise of the running `guess`. */
  #onGuess: (event: Extract<TrainerEvent, { type: 'guessed' | 'no.guess' }>) => void = () => undefined;

  /**
   * Name the client after the phone's ID, which follows the first underscore of its token. All tabs of a phone thus
   * have the same name, and the gateway keeps only the newest connection with that name.
   */
  constructor(api: GatewayApi, crashed: readonly string[], onChange: () => void) {
    super({
      gateway: api.base,
      token: api.token,
      client: `phone-${api.token.split('_')[1]}`,
      wasmFolder: api.base,
      engine: 'ort-wasm',
      crashed,
      // Train with one thread, instead of first measuring which number of threads is fastest.
      threads: [1],
      skipsMeasuring: true,
      // Turn off the client's caches, so that they keep nothing that was computed from a pupil's photos.
      cacheBytes: 0,
      isVisitor: true,
      keepsScreenOn: true,
      makeWorker: (name) => (name === 'ticker' ? ticker() : startPageWorker(name)),
      onChange,
    });
    this.#api = api;
    // The base class must still get all events of the training worker.
    const toClient = this.trainer.onEvent;
    this.trainer.onEvent = (event) => {
      toClient(event);
      if (event.type === 'guessed' || event.type === 'no.guess') this.#onGuess(event);
    };
  }

  /** Convert photos into a shard for the model with this manifest. Each photo is converted once. */
  async shardOf(artifacts: Ref, photos: Photos): Promise<Uint8Array<ArrayBuffer>> {
    if (this.#target?.artifacts !== artifacts.sha256) {
      const manifest = await this.#api.compute(`objects/${artifacts.sha256}`, Manifest);
      this.#target = { artifacts: artifacts.sha256, target: targetOf(manifest, manifest.model as ImageSpec) };
      this.#pixels = new WeakMap();
    }
    const { target } = this.#target;
    const invertsLightBackground = false;
    for (const photo of photos) {
      if (this.#pixels.has(photo)) continue;
      const image = await toImages([photo], target, invertsLightBackground);
      this.#pixels.set(photo, image.data);
    }
    const data = bytesOf(photos.map((photo) => this.#pixels.get(photo)!));
    return writeImages({ ...target, count: photos.length, data });
  }

  /**
   * Classify photos with the model that the task spec `spec` refers to. If `shard` is null, classify the photos that
   * the phone trains on. The first call downloads engine and model. Each call must end before the next one begins.
   */
  guess(spec: Ref, shard: Uint8Array<ArrayBuffer> | null): Promise<Guesses> {
    return new Promise((resolve, reject) => {
      this.#onGuess = (event) => (event.type === 'guessed' ? resolve(event.guesses) : reject(new Error(event.reason)));
      // A lesson has at most `MOST_THINGS` classes, so this asks for all. With one call at a time, the id is not
      // needed.
      this.trainer.post({ type: 'guess', id: 0, spec, shard, top: MOST_THINGS });
    });
  }
}

/**
 * Return a plain timer that poses as the worker whose messages drive the timeouts of `TabClient`. Other tabs need a
 * real worker, because browsers throttle the timers of hidden pages. A hidden phone does not train, so it may tick
 * slowly.
 */
function ticker(): WorkerLike {
  const timer = setInterval(() => worker.onmessage?.call(worker as Worker, new MessageEvent('message')), TICK_MS);
  const worker: WorkerLike = {
    onmessage: null,
    onerror: null,
    postMessage: () => undefined,
    terminate: () => clearInterval(timer),
  };
  return worker;
}
