/**
 * Measures how fast onnxruntime-web is on this device, with matrix products, which take most of the time in training.
 */
import { fromBase64 } from '../schemas/bytes';
import { EngineError, type Speed } from './engine';

/** The members of onnxruntime-web that are used. Each of its versions declares its own types. */
export interface Runtime {
  readonly Tensor: new (type: 'float32', data: Float32Array, shape: readonly number[]) => object;
  readonly InferenceSession: { create(model: Uint8Array, options: object): Promise<Session> };
}

interface Session {
  run(feeds: object): Promise<Readonly<Record<string, { readonly data: unknown }>>>;
  release(): Promise<void>;
}

/** The ONNX model `y = x·w·w·w·w` in base64, as tests/vectors/make_vectors.py writes it. */
export const PRODUCTS =
  'CAg6lAEKEQoBeAoBdxIBMSIGTWF0TXVsChEKATEKAXcSATIiBk1hdE11bAoRCgEyCgF3EgEzIgZNYXRNdWwKEQoBMwoBdxIBeSIGTWF0TXVsEgFnWhUKAXgSEAoOCAESCgoDCIACCgMIgAJaFQoBdxIQCg4IARIKCgMIgAIKAwiAAmIVCgF5EhAKDggBEgoKAwiAAgoDCIACQgQKABAN';
/** Rows and columns of each matrix in the model. */
const SIZE = 256;
/** Float32 operations of one run: four products, with a multiplication and an addition for each term. */
const FLOP = 4 * 2 * SIZE ** 3;
/** Milliseconds to measure. This is enough for several runs, and hardly delays a tab that joins. */
const MEASURE_MS = 100;
/** Milliseconds for the whole measurement of a GPU, which begins with compiling shaders. Some GPUs never respond. */
const GPU_TIMEOUT_MS = 500;

export function formatSpeed(speed: number): string {
  return `${Number(speed.toPrecision(2))} GFLOP/s`;
}

export const threadCount = (threads: number): string => (threads === 1 ? '1 thread' : `${threads} threads`);

/** Return why the CPU is the better choice, or null if it is not. */
export function whyCpuIsFaster({ speed, cpuSpeed }: Speed): string | null {
  if (cpuSpeed === null || cpuSpeed <= speed) return null;
  return `it reaches ${formatSpeed(speed)}, the CPU ${formatSpeed(cpuSpeed)}`;
}

/**
 * Return the GFLOP/s of the CPU or the GPU, measured over a tenth of a second. Throws EngineError if the results are
 * wrong, or if a GPU takes longer than half a second.
 */
export async function measureGflops(ort: Runtime, provider: 'wasm' | 'webgpu'): Promise<number> {
  const session = await ort.InferenceSession.create(fromBase64(PRODUCTS), { executionProviders: [provider] });
  try {
    if (provider === 'webgpu') return await Promise.race([measure(ort, session), rejectLate()]);
    return await measure(ort, session);
  } finally {
    // Do not wait for the release: a device that hangs never responds.
    session.release().catch(() => undefined);
  }
}

function rejectLate(): Promise<never> {
  return new Promise((_, reject) => {
    setTimeout(() => reject(new EngineError('it takes too long for matrix products')), GPU_TIMEOUT_MS);
  });
}

async function measure(ort: Runtime, session: Session): Promise<number> {
  const filled = (value: number): object =>
    new ort.Tensor('float32', new Float32Array(SIZE * SIZE).fill(value), [SIZE, SIZE]);
  const feeds = { x: filled(1), w: filled(1 / SIZE) };
  // The first run is not timed, and checks the result. Each value is the sum of 256 times 1/256, which is exactly 1.
  const { y } = await session.run(feeds);
  if (!(y!.data as Float32Array).every((value) => value === 1)) {
    throw new EngineError('it returns wrong matrix products');
  }
  const started = performance.now();
  let runs = 0;
  let elapsed = 0;
  while (elapsed < MEASURE_MS) {
    await session.run(feeds);
    runs += 1;
    elapsed = performance.now() - started;
  }
  // One GFLOP/s is 1e6 operations per millisecond.
  return (runs * FLOP) / (elapsed * 1e6);
}
