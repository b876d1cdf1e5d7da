/**
 * The training engine `vit-wasm`. It computes the frozen layers of a Vision Transformer with fedbus's own WebAssembly
 * kernels, and trains the head with onnxruntime-web.
 */
import { STEP_VIT, VIT_PREFIX } from '../../schemas/generated/constants';
import { type EngineMaker, fileOf } from '../engine';
import { hasLargeLinearHead, openLinearHead } from '../linear_head';
import { openStepEngine } from '../step_engine';
import { hasRelaxedSimd } from '../vit/kernels';
import { openVit } from '../vit/threads';
import { ENGINE as ORT_WASM, onOneThread, withOrtWasm } from './ort_wasm';

/** Return the engine for the set of files `opens`, whose file with this `role` has the frozen layers. */
export const withVitKernels = (opens: string, role: string): EngineMaker => ({
  opens,
  // This engine ranks between `ort-wasm` (1) and `ort-webgpu` (2).
  preference: 1.5,
  isSpecialised: true,
  ...withOrtWasm(async (ort, manifest, files, options) => {
    const { threads } = options;
    // Threads share memory, which browsers allow only in a cross-origin isolated page.
    const vit = await openVit(manifest, fileOf(files, role), globalThis.crossOriginIsolated ? threads : 1);
    try {
      // A website's visitor trains few steps, and gains more from a small download.
      if (import.meta.env.MODE === 'package') return await openStepEngine(ort, 'wasm', manifest, files, vit);
      // After each call, further threads of onnxruntime-web would spin on the cores that the kernels need.
      const runtime = await onOneThread(ort, options);
      const model = await openStepEngine(runtime, 'wasm', manifest, files, vit);
      return hasLargeLinearHead(manifest) ? await openLinearHead(runtime, manifest, model) : model;
    } catch (error) {
      await vit.release();
      throw error;
    }
  }),
  async whyNot() {
    const obstacle = await ORT_WASM.whyNot();
    if (obstacle !== null) return obstacle;
    return hasRelaxedSimd() ? null : 'this browser has no relaxed SIMD';
  },
  label: async (options) => `${await ORT_WASM.label(options)}, ViT kernels`,
});

export const ENGINE = withVitKernels(STEP_VIT, VIT_PREFIX);
