/** The engine `ort-webgpu-half`: like `ort-webgpu`, for GPUs that compute in float16. The parameters stay float32. */
import { STEP_HALF } from '../../schemas/generated/constants';
import type { EngineMaker } from '../engine';
import { ENGINE as FLOAT32_ENGINE } from './ort_webgpu';

export const ENGINE: EngineMaker = {
  ...FLOAT32_ENGINE,
  opens: STEP_HALF,
  // This engine ranks above `ort-webgpu` (2).
  preference: 3,
  async whyNot() {
    const obstacle = await FLOAT32_ENGINE.whyNot();
    if (obstacle !== null) return obstacle;
    const adapter = await navigator.gpu.requestAdapter();
    return adapter?.features.has('shader-f16') === true ? null : 'the GPU does not compute in float16';
  },
  label: async (options) => `${await FLOAT32_ENGINE.label(options)}, float16`,
  open(manifest, files, options) {
    // The float16 graphs have the names (roles) of the float32 ones with the prefix `half_`. Without that prefix, the
    // float32 engine opens them as its own.
    const named = [...files].map(([role, file]) => [role.replace(/^half_/, ''), file] as const);
    return FLOAT32_ENGINE.open(manifest, new Map(named), options);
  },
};
