/** The engine `ort-wasm`: the current onnxruntime-web on the CPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import type { EngineMaker } from '../engine';
import { importFile, onCpu } from '../ort_binary';
import { openStepEngine } from '../step_engine';

export const ENGINE: EngineMaker = {
  opens: STEP,
  preference: 1,
  ...onCpu(
    (options) => importFile<typeof Ort>('ort.wasm.min.mjs', options),
    'ort-wasm-simd-threaded',
    (ort, manifest, files) => openStepEngine(ort, 'wasm', manifest, files),
  ),
};
