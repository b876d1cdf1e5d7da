/**
 * Runs the encoder of a Vision Transformer on several threads, which share one copy of its weights.
 *
 * A pass over some images consists of stages, and each stage of parts that can run at the same time, once the earlier
 * stages are done. Each thread takes the next part when it is free, so a slow core does less. The worker that opens the
 * model is thread 0, and starts the further ones.
 */
import type { Manifest } from '../../schemas/generated/manifest';
import { EngineError } from '../engine';
import { NOT_LOADED } from '../fault';
import type { Prefix } from '../step_engine';
import { Encoder, type Pass, type Stage } from './encoder';
import { loadKernels, newMemory } from './kernels';
import { correctVariants } from './known_products';
import { type Layout, layOutMemory } from './layout';
import { ProductTimer } from './product_timer';

/** The name of the further threads. They run the script of the worker that opens the model. */
const NAME = 'vit';
/** Milliseconds after which threads that make no progress count as lost. A part takes hundredths of a second. */
const STALL_MS = 60_000;

/** Indices of the shared counters: the parts of a pass that threads have taken, and those that are done. */
const TAKEN = 0;
const DONE = 1;
const COUNTER_COUNT = 2;

/** The first message to a further thread. `layout` has the addresses of all arrays in the shared memory. */
interface Setup {
  readonly layout: Layout;
  readonly memory: WebAssembly.Memory;
  readonly thread: number;
}

/** Take parts of the stages until none is left. Parts are numbered through all stages. */
function work(stages: Iterable<Stage>, counters: Int32Array): void {
  let stageStart = 0;
  let part = Atomics.add(counters, TAKEN, 1);
  for (const { parts, run } of stages) {
    const stageEnd = stageStart + parts;
    while (part < stageEnd) {
      waitUntilDone(counters, stageStart);
      try {
        run(part - stageStart);
      } finally {
        // The other threads must not wait for a part that has failed.
        const done = Atomics.add(counters, DONE, 1) + 1;
        if (done === stageEnd) Atomics.notify(counters, DONE);
      }
      part = Atomics.add(counters, TAKEN, 1);
    }
    stageStart = stageEnd;
  }
}

/** Block until this many parts are done. Throws EngineError if the other threads make no progress. */
function waitUntilDone(counters: Int32Array, parts: number): void {
  for (;;) {
    const done = Atomics.load(counters, DONE);
    if (done >= parts) return;
    const hasTimedOut = Atomics.wait(counters, DONE, done, STALL_MS) === 'timed-out';
    if (hasTimedOut && Atomics.load(counters, DONE) === done) throw new EngineError('a thread has stopped');
  }
}

/** Send a message to a thread, and wait for its reply. */
function ask(worker: Worker, message: Setup | Pass): Promise<void> {
  return new Promise((resolve, reject) => {
    worker.onmessage = () => resolve();
    worker.onerror = (event) => {
      event.preventDefault();
      reject(new EngineError(`a thread failed: ${event.message || `it ${NOT_LOADED}`}`));
    };
    worker.postMessage(message);
  });
}

/** Make this worker a further thread if it was started as one, and return whether it was. */
export function servesAsThread(): boolean {
  if (self.name !== NAME) return false;
  // The first message is the setup, and each later one a pass. The thread answers each with null when it is done.
  self.onmessage = async ({ data: { layout, memory, thread } }: MessageEvent<Setup>) => {
    const kernels = await loadKernels(memory);
    const counters = new Int32Array(memory.buffer, layout.counters, COUNTER_COUNT);
    self.onmessage = ({ data: pass }: MessageEvent<Pass>) => {
      work(new Encoder(layout, memory, kernels, pass, thread).stages(), counters);
      self.postMessage(null);
    };
    self.postMessage(null);
  };
  return true;
}

/**
 * Open the frozen layers in `file`, which are the model's prefix. With several threads, the script of this worker must
 * call `servesAsThread`.
 */
export async function openVit(manifest: Manifest, file: Uint8Array<ArrayBuffer>, threads: number): Promise<Prefix> {
  const { layout, contents } = layOutMemory(manifest, file, threads);
  const memory = newMemory(layout.bytes);
  new Uint8Array(memory.buffer).set(contents, layout.weights.address);
  const kernels = await loadKernels(memory);
  const counters = new Int32Array(memory.buffer, layout.counters, COUNTER_COUNT);
  const timer = new ProductTimer(kernels, correctVariants(kernels, memory));
  // A thread joins when it has loaded. If it never does, the others do its work.
  const ready: Worker[] = [];
  const workers = Array.from({ length: threads - 1 }, (_, index) => {
    const worker = new Worker(self.location.href, { type: 'module', name: NAME });
    ask(worker, { layout, memory, thread: 1 + index }).then(() => ready.push(worker), console.warn);
    return worker;
  });
  return {
    async run(pixels, images, thinning) {
      new Float32Array(memory.buffer, layout.shared.pixels).set(pixels);
      counters.fill(0);
      const pass = { images, thinning, products: timer.fastest() };
      const others = Promise.all(ready.map((worker) => ask(worker, pass)));
      work(new Encoder(layout, memory, kernels, pass, /* thread */ 0).stages(), counters);
      await others;
      return new Float32Array(memory.buffer, layout.shared.features, images * layout.sizes.features).slice();
    },
    release: async () => workers.forEach((worker) => worker.terminate()),
  };
}
