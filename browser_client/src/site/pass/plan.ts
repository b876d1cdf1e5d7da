/** Finds out from a run's manifest alone how this browser would run the encoder, and what it has to download. */
import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex } from '@noble/hashes/utils.js';
import { ENCODER_PREFIX, STEP } from '../../schemas/generated/constants';
import type { Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { ENGINE as KERNELS } from '../../training/engines/encoder_wasm';
import { ENGINE as ORT_WASM } from '../../training/engines/ort_wasm';
import { type Target, targetOf } from '../../training/image_files';
import { filesOf } from '../../training/manifest';
import { whyTooLarge } from '../../training/memory';
import { PassError } from './calls';
import { newCanvas } from './decode';
import { filterOf } from './resample';

/** The compressed size of onnxruntime-web, which only browsers without relaxed SIMD load. */
const RUNTIME_BYTES = 4_000_000;
const KEY_DIGITS = 32;
/** Some browsers change canvas pixels by a level or two against tracking, which the features hardly show. */
const TOLERATED_NOISE = 4;
const OTHER_BROWSER = 'Open the link in a current version of Chrome, Edge, Firefox or Safari.';
const NEEDS_PYTHON = 'Ask the coordinator for an invitation for a site with Python.';

/** No engine uses the GPU: the encoder is in int8, whose products onnxruntime-web leaves to one thread of the CPU. */
export interface Plan {
  readonly engine: 'encoder-wasm' | 'ort-wasm';
  /** The files by their roles. */
  readonly files: ReadonlyMap<string, Ref>;
}

/** Return the images that the encoder takes. Throws PassError if it takes none. */
export function inputOf(manifest: Manifest): Target {
  const { model, files, step } = manifest;
  if (!('mean' in model) || !files.prefix || step?.features.length !== 1) {
    throw new PassError(`The run's model has no encoder for photos. ${NEEDS_PYTHON}`);
  }
  return targetOf(manifest, model);
}

/**
 * Return the name under which a site stores the features. It is the same in a run with other classes, and for both
 * engines, so that an update of the browser repeats no pass. Throws PassError if the model takes no photos.
 */
export function encoderKey(manifest: Manifest): string {
  const { height, width, channels, resizing } = inputOf(manifest);
  const { resample, shortest_edge, whole, rounded } = resizing;
  const scaling = 'mean' in manifest.model && [manifest.model.mean, manifest.model.std];
  const facts = [manifest.files.prefix!.sha256, height, width, channels, resample, shortest_edge, whole, rounded];
  return bytesToHex(sha256(new TextEncoder().encode(JSON.stringify([facts, scaling])))).slice(0, KEY_DIGITS);
}

export async function planOf(manifest: Manifest): Promise<Plan> {
  const panels = manifest.files[ENCODER_PREFIX];
  // The kernels need neither the head's graphs nor onnxruntime-web.
  if (panels && (await KERNELS.whyNot()) === null) {
    return { engine: 'encoder-wasm', files: new Map([[ENCODER_PREFIX, panels]]) };
  }
  return { engine: 'ort-wasm', files: filesOf(manifest, STEP) };
}

export const sizeOfFiles = ({ files }: Plan): number => [...files.values()].reduce((sum, { size }) => sum + size, 0);

/** Return the bytes that this browser downloads before it can pass the first photo, unless it has them already. */
export async function encoderBytes(manifest: Manifest): Promise<number> {
  const plan = await planOf(manifest);
  return sizeOfFiles(plan) + (plan.engine === 'ort-wasm' ? RUNTIME_BYTES : 0);
}

/** Return the sentences for the owner if this browser cannot pass photos through the model, or else null. */
export async function whyNoEncoder(manifest: Manifest): Promise<string | null> {
  try {
    if (!filterOf(inputOf(manifest).resizing)) return `A browser cannot resize photos for this model. ${NEEDS_PYTHON}`;
  } catch (error) {
    if (error instanceof PassError) return error.message;
    throw error;
  }
  const obstacle = await ORT_WASM.whyNot();
  if (obstacle !== null) return `The model cannot run here: ${obstacle}. ${OTHER_BROWSER}`;
  if (!('OffscreenCanvas' in globalThis)) return `This browser is too old to read photos. ${OTHER_BROWSER}`;
  if (!showsTruePixels()) {
    return 'This browser hides the pixels of images from pages. Allow this page to read canvas data, and reload it.';
  }
  const { deviceMemory } = navigator as { deviceMemory?: number };
  const { files } = await planOf(manifest);
  const fits = whyTooLarge(manifest, files.values(), 1, deviceMemory) === null;
  return fits ? null : 'This device has too little memory for the model. Open the link on a computer.';
}

/** A browser that resists fingerprinting returns white or random pixels, whose features would mean nothing. */
function showsTruePixels(): boolean {
  const colour = [40, 120, 200, 255];
  const canvas = newCanvas(4, 4);
  canvas.fillStyle = `rgb(${colour.slice(0, 3).join()})`;
  canvas.fillRect(0, 0, 4, 4);
  return canvas
    .getImageData(0, 0, 4, 4)
    .data.every((value, at) => Math.abs(value - colour[at % 4]!) <= TOLERATED_NOISE);
}
