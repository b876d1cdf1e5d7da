/** The engine `vit-wasm`: own kernels for the frozen layers of a Vision Transformer, and `ort-wasm` for its head. */
import { STEP_VIT, VIT_PREFIX } from '../../schemas/generated/constants';
import { type EngineMaker, fileOf } from '../engine';
import { openStepEngine } from '../step_engine';
import { hasRelaxedSimd } from '../vit/kernels';
import { openVit } from '../vit/threads';
import { ENGINE as ORT_WASM, withOrtWasm } from './ort_wasm';

export const ENGINE: EngineMaker = {
  opens: STEP_VIT,
  preference: 1.5,
  isSpecialised: true,
  ...withOrtWasm(async (ort, manifest, files, { threads }) => {
    const vit = await openVit(manifest, fileOf(files, VIT_PREFIX), globalThis.crossOriginIsolated ? threads : 1);
    return openStepEngine(ort, 'wasm', manifest, files, vit).catch(async (error: unknown) => {
      await vit.release();
      throw error;
    });
  }),
  async whyNot() {
    const obstacle = await ORT_WASM.whyNot();
    if (obstacle !== null) return obstacle;
    return hasRelaxedSimd() ? null : 'this browser has no relaxed SIMD';
  },
  label: async (options) => `${await ORT_WASM.label(options)}, ViT kernels`,
};
