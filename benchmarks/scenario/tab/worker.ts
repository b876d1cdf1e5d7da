/** Predicts photos with an engine of the browser client, or with another library. The benchmark writes the files. */
import type * as Ort from 'onnxruntime-web';
import { engines } from '../../../browser_client/src/training/all_engines';
import type { Engine } from '../../../browser_client/src/training/engine';
import { offered, parseManifest } from '../../../browser_client/src/training/manifest';
import { servesAsThread } from '../../../browser_client/src/training/vit/threads';
import { transformers } from './transformers';

interface Command {
  readonly library: string;
  /** The name of an engine, or the type of the weights for another library. */
  readonly variant: string;
  readonly threads: number;
  /** Number of the file with the photos. */
  readonly batch: number;
  /** The folder of artifacts and photos, with a slash at its end, if there are several models. */
  readonly folder?: string;
}

type Predict = (pixels: Float32Array<ArrayBuffer>, count: number) => Promise<unknown>;

const SHAPE = [3, 224, 224] as const;
const page = new URL('../', self.location.href).href;
const read = async (path: string): Promise<ArrayBuffer> => (await fetch(`${page}cases/${path}`)).arrayBuffer();

async function openEngine({ variant, threads, folder = '' }: Command): Promise<Engine> {
  const text = new TextDecoder().decode(await read(`${folder}artifacts/manifest.json`));
  const [manifest, maker] = [parseManifest(text), engines().get(variant)!];
  const file = (role: string): Promise<ArrayBuffer> => read(`${folder}artifacts/${JSON.parse(text).files[role].path}`);
  const files = offered(manifest)[maker.opens]!.map(async (role) => [role, new Uint8Array(await file(role))] as const);
  const engine = await maker.open(manifest, new Map(await Promise.all(files)), { wasmFolder: page, threads });
  await engine.begin(new Float32Array(await file('trainable')), 1);
  return engine;
}

const LIBRARIES: Record<string, (command: Command) => Promise<Predict>> = {
  async fedbus(command) {
    const engine = await openEngine(command);
    return async (pixels, count) => engine.predict(await engine.features(pixels, count), count);
  },

  /** fedbus without the head. */
  async features(command) {
    const engine = await openEngine(command);
    return (pixels, count) => engine.features(pixels, count);
  },

  async 'onnxruntime-web'({ variant, threads }) {
    const ort = (await import(/* @vite-ignore */ `${page}ort.wasm.min.mjs`)) as typeof Ort;
    ort.env.wasm.numThreads = threads;
    const model = await read(`stock/onnx/model${variant === 'q8' ? '_quantized' : ''}.onnx`);
    const session = await ort.InferenceSession.create(model);
    return async (pixels, count) =>
      (await session.run({ pixel_values: new ort.Tensor('float32', pixels, [count, ...SHAPE]) })).logits!.data;
  },

  async 'transformers.js'({ variant, threads }) {
    const { AutoModelForImageClassification, Tensor } = await transformers(threads);
    const model = await AutoModelForImageClassification.from_pretrained('stock', { dtype: variant as 'q8' });
    return async (pixels, count) =>
      (await model({ pixel_values: new Tensor('float32', pixels, [count, ...SHAPE]) })).logits.data;
  },
};

let predict: Predict | undefined;

async function answer(command: Command): Promise<void> {
  predict ??= await LIBRARIES[command.library]!(command);
  const pixels = new Float32Array(await read(`${command.folder ?? ''}${command.batch}.f32`));
  const [count, started] = [pixels.length / (SHAPE[0] * SHAPE[1] * SHAPE[2]), performance.now()];
  const outputs = (await predict(pixels, count)) as Float32Array;
  self.postMessage({ milliseconds: (performance.now() - started) / count, outputs: [...outputs] });
}

if (!servesAsThread()) self.onmessage = ({ data }: MessageEvent<Command>) => answer(data).catch(reportError);
