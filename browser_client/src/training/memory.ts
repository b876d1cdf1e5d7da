/** Estimates the memory for training a model from its manifest, so that too large a model is never downloaded. */
import type { Manifest } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';

/**
 * Bytes available to a model. WebAssembly can address 4 GiB, of which a tenth is left for code, stack and
 * fragmentation.
 */
const WASM_BYTES = 0.9 * 2 ** 32;
/**
 * Bytes for the activations of one forward pass. Larger batches are no faster, and delay the next report of progress.
 */
const FORWARD_BYTES = 2 ** 25;
/** Largest number of examples in one forward pass. Larger batches are no faster, and users may have 50,000 examples. */
const FORWARD_EXAMPLES = 1_000;

/** Return how many examples to process in one forward pass. */
export function forwardBatch(manifest: Manifest): number {
  const fitting = Math.floor(FORWARD_BYTES / manifest.memory.forward_per_image);
  return Math.max(1, Math.min(FORWARD_EXAMPLES, fitting));
}

/**
 * Estimate the bytes for training on batches of `batch` examples. `memory.parameters` includes gradients and optimizer
 * state. Predicting and training never overlap, so only the larger of their activations counts.
 */
export function memoryNeed(manifest: Manifest, files: Iterable<Ref>, batch: number): number {
  const { memory } = manifest;
  const fileBytes = [...files].reduce((sum, file) => sum + file.size, 0);
  const forward = forwardBatch(manifest) * memory.forward_per_image;
  return memory.parameters + fileBytes + Math.max(forward, batch * memory.step_per_image);
}

/**
 * Return why this browser cannot train the model with these files, or null if it can. `deviceGigabytes` is the
 * browser's `navigator.deviceMemory`.
 */
export function whyTooLarge(
  manifest: Manifest,
  files: Iterable<Ref>,
  batch: number,
  deviceGigabytes: number | undefined,
): string | null {
  const limit = Math.min(WASM_BYTES, deviceGigabytes === undefined ? Infinity : deviceGigabytes * 2 ** 30);
  const need = memoryNeed(manifest, files, batch);
  if (need <= limit) return null;
  const gigabytes = (bytes: number): string => (bytes / 2 ** 30).toFixed(1);
  return (
    `${manifest.name} needs about ${gigabytes(need)} GiB of memory to train, this browser has ${gigabytes(limit)} GiB: ` +
    'train it with a native client, or train fewer of its parameters'
  );
}
