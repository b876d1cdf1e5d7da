/** The engine `ort-webgpu`: the current onnxruntime-web on the GPU, with ONNX graphs of a whole training step. */
import type * as Ort from 'onnxruntime-web';
import { STEP } from '../../schemas/generated/constants';
import { EngineError, type EngineMaker, type EngineOptions } from '../engine';
import { importFile, loadBinary } from '../ort_binary';
import { measureGflops } from '../speed';
import { openStepEngine } from '../step_engine';
import { isWebKit } from '../webkit';

export const ENGINE: EngineMaker = {
  opens: STEP,
  preference: 2,
  async whyNot() {
    // WebKit takes gigabytes to optimise the Asyncify build: https://github.com/microsoft/onnxruntime/issues/26827.
    if (isWebKit()) return 'the runtime for WebGPU crashes pages in Safari and on iOS';
    if (!('gpu' in (globalThis.navigator ?? {}))) return 'this browser has no WebGPU, or only on pages with TLS';
    return (await navigator.gpu.requestAdapter()) === null ? 'WebGPU finds no GPU' : null;
  },
  /** An emulated GPU is about a hundred times slower than WebAssembly. */
  async whyNotByDefault() {
    const adapter = await navigator.gpu.requestAdapter();
    return adapter?.info.isFallbackAdapter === true ? 'the GPU is emulated in software' : null;
  },
  async label(options) {
    const { env } = await importRuntime(options);
    return `onnxruntime-web ${env.versions.web ?? ''} webgpu`;
  },
  /** Measure GPU and CPU with the same binary, so that the comparison needs no further download. */
  async measure(options) {
    const ort = await loadRuntime(options);
    return { speed: await measureGflops(ort, 'webgpu'), cpuSpeed: await measureGflops(ort, 'wasm') };
  },
  async open(manifest, files, options) {
    const adapter = await navigator.gpu.requestAdapter();
    // The largest buffer holds the parameters, or the optimizer's state, which has `step.state` values for each
    // parameter. A value takes 4 bytes.
    const largest = 4 * manifest.trainable_count * Math.max(1, manifest.step?.state ?? 0);
    const limit = adapter?.limits.maxStorageBufferBindingSize ?? 0;
    if (largest > limit) throw new EngineError(`the GPU allows buffers of ${limit} bytes, the model needs ${largest}`);
    const ort = await loadRuntime(options);
    return openStepEngine(ort, 'webgpu', manifest, files);
  },
};

/** Return the library with its WebAssembly binary loaded, which it also needs for the GPU. */
async function loadRuntime(options: EngineOptions): Promise<typeof Ort> {
  const ort = await importRuntime(options);
  await loadBinary(ort.env, 'ort-wasm-simd-threaded.asyncify', { ...options, threads: 1 });
  return ort;
}

/** Import only the library's JavaScript, which is enough to read its version. */
function importRuntime(options: EngineOptions): Promise<typeof Ort> {
  return importFile('ort.webgpu.min.mjs', options);
}
