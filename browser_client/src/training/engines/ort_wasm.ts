/** The engine `ort-wasm`: the current onnxruntime-web on the CPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import type { EngineMaker } from '../engine';
import { importFile, onCpu, type Opener } from '../ort_binary';
import { openStepEngine } from '../step_engine';

/**
 * Return the methods of an engine that runs on this build of onnxruntime-web, whose script and WebAssembly binary are
 * named here. `open` gets the loaded runtime and opens a model. The engine for Vision Transformers passes its own.
 */
export const withOrtWasm = (open: Opener<typeof Ort>): ReturnType<typeof onCpu> =>
  onCpu((options) => importFile<typeof Ort>('ort.wasm.min.mjs', options), 'ort-wasm-simd-threaded', open);

/** The worker finds each engine by this export in the modules of this folder. */
export const ENGINE: EngineMaker = {
  // The name under which a model's manifest lists the files for this engine.
  opens: STEP,
  // Of the engines that a device can use, the one with the largest number is preferred.
  preference: 1,
  ...withOrtWasm((ort, manifest, files) => openStepEngine(ort, 'wasm', manifest, files)),
};
