/** The engine `ort-wasm`: the current onnxruntime-web on the CPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import type { EngineMaker } from '../engine';
import { importFile, onCpu, type Opener } from '../ort_binary';
import { openStepEngine } from '../step_engine';

/** Return the methods of an engine that opens models with this build of onnxruntime-web. */
export const withOrtWasm = (open: Opener<typeof Ort>): ReturnType<typeof onCpu> =>
  onCpu((options) => importFile<typeof Ort>('ort.wasm.min.mjs', options), 'ort-wasm-simd-threaded', open);

export const ENGINE: EngineMaker = {
  opens: STEP,
  preference: 1,
  ...withOrtWasm((ort, manifest, files) => openStepEngine(ort, 'wasm', manifest, files)),
};
