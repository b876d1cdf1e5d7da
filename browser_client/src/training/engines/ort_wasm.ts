/** The engine `ort-wasm`: the current onnxruntime-web on the CPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import type { EngineMaker, EngineOptions } from '../engine';
import { importFile, loadBinary, onCpu, type Opener } from '../ort_binary';
import { openStepEngine } from '../step_engine';

const SCRIPT = 'ort.wasm.min.mjs';
const BINARY = 'ort-wasm-simd-threaded';

/**
 * Return the methods of an engine that runs on this build of onnxruntime-web, whose script and WebAssembly binary are
 * named here. `open` gets the loaded runtime and opens a model.
 */
export const withOrtWasm = (open: Opener<typeof Ort>): ReturnType<typeof onCpu> =>
  onCpu((options) => importFile<typeof Ort>(SCRIPT, options), BINARY, open);

/**
 * Return a runtime like the loaded `ort`, but without further threads. A runtime cannot change their number, so this
 * may load a second one, from the files that the browser already has.
 */
export async function onOneThread(ort: typeof Ort, options: EngineOptions): Promise<typeof Ort> {
  if (ort.env.wasm.numThreads === 1) return ort;
  // With another fragment in its URL, a module is evaluated again.
  const second = await importFile<typeof Ort>(`${SCRIPT}#one-thread`, options);
  second.env.wasm.wasmBinary = ort.env.wasm.wasmBinary!;
  await loadBinary(second.env, BINARY, { ...options, threads: 1 });
  return second;
}

export const ENGINE: EngineMaker = {
  opens: STEP,
  preference: 1,
  ...withOrtWasm((ort, manifest, files) => openStepEngine(ort, 'wasm', manifest, files)),
};
