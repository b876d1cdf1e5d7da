/** Helpers for the modules in peers/: read the artifacts' weights, and prepare targets and attention masks. */
import type { Manifest } from '../../../browser_client/src/schemas/generated/manifest';
import type { EngineFiles, EngineMaker } from '../../../browser_client/src/training/engine';
import { softTargets } from '../../../browser_client/src/training/step_engine';
import type { ModelSpec } from './models';

/**
 * Another library, behind the interface of the client's engines. `measure` is left out, because the benchmark measures
 * the speed itself.
 */
export type PeerMaker = Omit<EngineMaker, 'measure'>;

export interface Weight {
  readonly shape: number[];
  readonly data: Float32Array<ArrayBuffer>;
}

/** Parse model.json, which benchmarks/steps/cases.py adds to the artifacts for these libraries. */
export function specOf(files: EngineFiles): ModelSpec {
  return JSON.parse(new TextDecoder().decode(files.get('model'))) as ModelSpec;
}

/** Read the frozen tensors from the artifacts' safetensors file. */
export function frozenOf(files: EngineFiles): ReadonlyMap<string, Weight> {
  const file = files.get('weights');
  if (file === undefined) return new Map();
  const start = 8 + Number(new DataView(file.buffer, file.byteOffset).getBigUint64(0, true));
  const header = JSON.parse(new TextDecoder().decode(file.subarray(8, start))) as Record<
    string,
    { readonly dtype: string; readonly shape: number[]; readonly data_offsets: readonly [number, number] }
  >;
  const floats = Object.entries(header).filter(([, { dtype }]) => dtype === 'F32');
  return new Map(
    floats.map(([name, { shape, data_offsets: [from, to] }]) => {
      return [name, { shape, data: new Float32Array(file.slice(start + from, start + to).buffer) }];
    }),
  );
}

/** Split the flat parameter buffer into the trained tensors. */
export function trainedOf(spec: ModelSpec, flat: Float32Array): ReadonlyMap<string, Weight> {
  return new Map(
    spec.trainable.map(({ name, shape, offset }) => {
      const count = shape.reduce((product, extent) => product * extent, 1);
      return [name, { shape: [...shape], data: Float32Array.from(flat.subarray(offset, offset + count)) }];
    }),
  );
}

/** An additive attention mask [tokens, tokens]: 0 for earlier tokens and a large negative number for later ones. */
export function causalMask(tokens: number): Float32Array<ArrayBuffer> {
  return Float32Array.from({ length: tokens * tokens }, (_, index) =>
    index % tokens > Math.floor(index / tokens) ? -1e9 : 0,
  );
}

/** Concatenate arrays of numbers, such as the trained tensors, into one buffer. */
export function joined(parts: readonly ArrayLike<number>[]): Float32Array<ArrayBuffer> {
  const all = new Float32Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}

/** Convert labels to targets [rows, classes]. A row is an example, or a token for text. */
export function targetsOf(manifest: Manifest, labels: readonly number[]): Weight {
  const classes = manifest.model.classes.length;
  const data = softTargets(labels, classes, manifest.label_smoothing) as Float32Array<ArrayBuffer>;
  return { shape: [labels.length, classes], data };
}
