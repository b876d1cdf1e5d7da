/** The engine `ort-wasm`: the current onnxruntime-web on the CPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import type { EngineMaker } from '../engine';
import { loadBinary, wasmLabel } from '../ort_binary';
import { measureGflops } from '../speed';
import { openStepEngine } from '../step_engine';

export const ENGINE: EngineMaker = {
  opens: STEP,
  preference: 1,
  whyNot: () => Promise.resolve('WebAssembly' in globalThis ? null : 'this browser has no WebAssembly'),
  label: async ({ threads }) => wasmLabel((await runtime()).env, threads),
  async measure(options) {
    const ort = await runtime();
    await loadBinary(ort.env, 'ort-wasm-simd-threaded', options);
    const speed = await measureGflops(ort, (model) =>
      ort.InferenceSession.create(model, { executionProviders: ['wasm'] }),
    );
    return { speed, cpuSpeed: null };
  },
  async open(manifest, files, options) {
    const ort = await runtime();
    await loadBinary(ort.env, 'ort-wasm-simd-threaded', options);
    return openStepEngine(ort, 'wasm', manifest, files);
  },
};

function runtime(): Promise<typeof Ort> {
  return import('onnxruntime-web/wasm');
}
