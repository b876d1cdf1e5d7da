/**
 * The contract of a training engine. Each module in `engines/` fulfils it. The functions at the end implement the
 * conventions that all engines share: how they are named, report failures, check their inputs, and stay within memory.
 */
import type { Manifest } from '../schemas/generated/manifest';
import { sizeOf } from './manifest';
import { forwardBatch } from './memory';
import type { Thinning } from './vit/encoder';

/** The contents of an engine's files, by their role in the manifest. */
export type EngineFiles = ReadonlyMap<string, Uint8Array<ArrayBuffer>>;

/** The result of a measurement in GFLOP/s: billions of float32 operations a second. */
export interface Speed {
  readonly speed: number;
  /** The speed of the CPU for comparison, if the engine runs on another device. */
  readonly cpuSpeed: number | null;
}

/**
 * One trainable copy of the model. Each call must end before the next one begins. For each task, the caller uses
 * `begin`, computes the examples' `features`, predicts and trains on those, and reads the `parameters`.
 */
export interface Engine {
  /**
   * Set the trainable parameters and reset the optimizer. `learningRate` applies to all steps until the next `begin`.
   */
  begin(base: Float32Array, learningRate: number): Promise<void>;
  /**
   * Return the input of the trained layers for `count` examples: the activations of the frozen layers in front of them,
   * or `inputs` itself if there are none. A ViT may skip patches, as `thinning` says.
   */
  features(inputs: Float32Array<ArrayBuffer>, count: number, thinning?: Thinning): Promise<Float32Array<ArrayBuffer>>;
  /** Return the model's outputs for the features of `count` examples. */
  predict(features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array>;
  /**
   * Take one optimizer step on a batch, and return the loss before the step. `targets` has the class of each example,
   * or of each token of a text.
   */
  trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number>;
  /**
   * Like `trainStep`, but with soft targets: a weight for each output. Only the engines that run an ONNX graph of a
   * whole training step have this method.
   */
  trainTowards?(features: Float32Array<ArrayBuffer>, targets: Float32Array): Promise<number>;
  /** Like `trainStep`, but a batch of n examples gets n times the learning rate, so that it replaces n single steps. */
  trainSummed?(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number>;
  /** Return a copy of the trainable parameters. */
  parameters(): Promise<Float32Array<ArrayBuffer>>;
  /** Free the engine's memory. It must not be used afterwards. */
  release(): Promise<void>;
}

/** Settings with which the page opens an engine. */
export interface EngineOptions {
  /** URL of the folder with the WebAssembly binaries. It ends in a slash. */
  readonly wasmFolder: string;
  /** URLs of the files of that folder that a website's bundler has renamed, by their original name. */
  readonly renamed?: Readonly<Record<string, string>>;
  /** Loads the file at a URL with `load`, and repeats that after failures. By default, it tries for 16 seconds. */
  readonly retry?: <T>(load: () => Promise<T>, url: string) => Promise<T>;
  /** More than one thread requires a cross-origin isolated page. */
  readonly threads: number;
}

/**
 * Describes an engine and opens it. Each module in `engines/` exports one as `ENGINE`. The engine's runtime is loaded
 * on first use.
 */
export interface EngineMaker {
  /** The name under which the manifest lists the engine's files. Several engines can open the same files. */
  readonly opens: string;
  /** The usable engine with the largest number is preferred. */
  readonly preference: number;
  /** True if few models have files for the engine. For other models, the reason for a choice of engine omits it. */
  readonly isSpecialised?: true;
  /** Return why the engine cannot run in this browser, or null if it can. */
  whyNot(): Promise<string | null>;
  /** Return why the engine is used only on request although it can run, or null if it needs no request. */
  whyNotByDefault?(): Promise<string | null>;
  /** Return name and version for the gateway, in at most 64 characters. */
  label(options: EngineOptions): Promise<string>;
  /** Load the engine's binary and measure its speed. Throws if the engine does not work on this device. */
  measure(options: EngineOptions): Promise<Speed>;
  /** Open the model in these files. Throws EngineError if the engine cannot use them. */
  open(manifest: Manifest, files: EngineFiles, options: EngineOptions): Promise<Engine>;
}

/** The engine failed, or cannot use the artifacts or the data it was given. */
export class EngineError extends Error {
  override readonly name = 'EngineError';
}

/** Return the message of a thrown value. onnxruntime-web throws bare numbers when WebAssembly aborts. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : `error ${String(error)}`;
}

/** Return the name of an engine or task type from its module: `ort-training` for `./engines/ort_training.ts`. */
export function moduleName(path: string): string {
  return path.replace(/^.*\/|\.ts$/g, '').replaceAll('_', '-');
}

/** Return the file with this role. Throws EngineError if it is missing. */
export function fileOf(files: EngineFiles, role: string): Uint8Array<ArrayBuffer> {
  const file = files.get(role);
  if (file === undefined) throw new EngineError(`the file for ${role} is missing`);
  return file;
}

/** Throw EngineError unless `base` has a value for each trainable parameter. */
export function checkBase(base: Float32Array, { trainable_count: count }: Manifest): void {
  if (base.length !== count) {
    throw new EngineError(`the base model has ${base.length} parameters, the artifacts train ${count}`);
  }
}

/**
 * Apply `run` to as many of `count` examples at a time as fit in memory, and join the results. `values` has the inputs
 * of all examples, one after the other. `shape` is that of one example's result.
 */
export async function runInParts(
  manifest: Manifest,
  values: Float32Array,
  count: number,
  shape: readonly number[],
  run: (part: Float32Array, examples: number) => Promise<Float32Array>,
): Promise<Float32Array<ArrayBuffer>> {
  const all = new Float32Array(count * sizeOf(shape));
  const size = values.length / count;
  const batch = forwardBatch(manifest);
  for (let start = 0; start < count; start += batch) {
    const examples = Math.min(batch, count - start);
    const part = values.subarray(start * size, (start + examples) * size);
    all.set(await run(part, examples), start * sizeOf(shape));
  }
  return all;
}
