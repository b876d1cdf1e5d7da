/** The training engine `encoder-wasm`: the kernels of `vit-wasm`, for the frozen layers of DINOv2 and SigLIP. */
import { ENCODER_PREFIX, STEP_ENCODER } from '../../schemas/generated/constants';
import { withVitKernels } from './vit_wasm';

export const ENGINE = withVitKernels(STEP_ENCODER, ENCODER_PREFIX);
