/** The functions of the worker that runs the encoder. */
import { openObjectCache } from '../../objects/cache';
import { authorizedFetch } from '../../objects/requests';
import { ObjectError, ObjectStore } from '../../objects/store';
import { bytesOf } from '../../schemas/bytes';
import { ENCODER_PREFIX } from '../../schemas/generated/constants';
import type { ImageSpec, Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { type Engine, type EngineFiles, fileOf, runInParts } from '../../training/engine';
import { ENGINE as ORT_WASM } from '../../training/engines/ort_wasm';
import { pixelTable, toPixelValues } from '../../training/kinds/image_classification';
import type { Prefix } from '../../training/step_engine';
import { openVit } from '../../training/vit/threads';
import { PassError, reportProgress } from './calls';
import { inputOf, type Plan } from './plan';

export interface Settings {
  readonly manifest: Manifest;
  readonly plan: Plan;
  /** The URLs of the folders with the run's objects and with onnxruntime-web. Each ends in a slash. */
  readonly objectsFolder: string;
  readonly wasmFolder: string;
  readonly token: string;
  readonly threads: number;
}

type Pixels = Uint8Array<ArrayBuffer>;
type Features = Float32Array<ArrayBuffer>;
type Encode = (photos: readonly Pixels[]) => Promise<Features[]>;

const REPORT_EVERY_MS = 200;
const DOWNLOAD_ADVICE = {
  object_missing: 'The server does not give out the model. Ask the coordinator whether your link is still valid.',
  object_corrupt: 'The model has arrived damaged. Try again, if possible in another network.',
  object_unreachable: 'The download of the model has stopped. Check your connection, and try again.',
};

/** Return the verified files, from the browser's cache if it has them. Reports the bytes that have arrived. */
async function download({ plan, objectsFolder, token }: Settings): Promise<EngineFiles> {
  const loaded = new Map<string, number>();
  let reportedAt = -Infinity;
  const onDownload = ({ sha256 }: Ref, bytes: number): void => {
    loaded.set(sha256, bytes);
    if (performance.now() < reportedAt + REPORT_EVERY_MS) return;
    reportedAt = performance.now();
    reportProgress([...loaded.values()].reduce((sum, size) => sum + size));
  };
  const cache = await openObjectCache(objectsFolder);
  const objects = new ObjectStore(objectsFolder, cache, onDownload, authorizedFetch(token));
  objects.need('encoder', plan.files.values());
  try {
    return new Map(
      await Promise.all([...plan.files].map(async ([role, ref]) => [role, await objects.get(ref)] as const)),
    );
  } catch (error) {
    throw error instanceof ObjectError ? new PassError(DOWNLOAD_ADVICE[error.code]) : error;
  }
}

async function openEngine({ manifest, plan, wasmFolder, threads }: Settings, files: EngineFiles): Promise<Encode> {
  const { mean, std } = manifest.model as ImageSpec;
  const table = pixelTable(mean, std);
  const input = inputOf(manifest);
  const valuesOf = (photos: readonly Pixels[]): Features =>
    toPixelValues({ ...input, count: photos.length, data: bytesOf(photos) }, table);
  return plan.engine === 'ort-wasm'
    ? withRuntime(await ORT_WASM.open(manifest, files, { wasmFolder, threads }), valuesOf)
    : withKernels(await openVit(manifest, fileOf(files, ENCODER_PREFIX), threads), manifest, valuesOf);
}

/** onnxruntime scales a whole batch to int8, so each photo passes alone, as at a Python site. */
function withRuntime(engine: Engine, valuesOf: (photos: readonly Pixels[]) => Features): Encode {
  return async (photos) => {
    const rows = [];
    for (const photo of photos) rows.push(await engine.features(valuesOf([photo]), 1));
    return rows;
  };
}

function withKernels(vit: Prefix, manifest: Manifest, valuesOf: (photos: readonly Pixels[]) => Features): Encode {
  const shape = manifest.step!.features;
  const width = shape[0]!;
  const run = (part: Float32Array, count: number) => vit.run(part, count, /* thinning */ 1);
  return async (photos) => {
    const all = await runInParts(manifest, valuesOf(photos), photos.length, shape, run);
    return photos.map((_, index) => all.slice(index * width, (index + 1) * width));
  };
}

let encode: Encode;

export const ENCODING = {
  async open(settings: Settings) {
    encode = await openEngine(settings, await download(settings));
  },
  async encode(photos: readonly Pixels[]) {
    const rows = await encode(photos);
    if (rows.every((row) => row.every(Number.isFinite))) return rows;
    throw new PassError('The model gives no usable results in this browser. Open the link in another one.');
  },
};
