/**
 * Reads the manifest of training artifacts: the shape of an example, the files that each engine opens, and the memory
 * that training needs. So a browser can reject a model that is too large before downloading it.
 */
import { CheckError, parseJson } from '../schemas/checks';
import { ORT_TRAINING } from '../schemas/generated/constants';
import { type ImageSpec, Manifest, type Resizing } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';

/** Parse a manifest. Throws CheckError if it is malformed or not of version 1. */
export const parseManifest = (body: string | Uint8Array): Manifest => parseJson(body, Manifest, 'manifest');

/** Return the number of values in a tensor of this shape. */
export const sizeOf = (shape: readonly number[]): number => shape.reduce((product, extent) => product * extent, 1);

/** Return height and width in pixels. The size of square images is one number. */
export const sidesOf = (size: ImageSpec['image_size']): readonly [height: number, width: number] =>
  typeof size === 'number' ? [size, size] : size;

/** Return the shape of one example as the model takes it. */
export function inputShape(model: Manifest['model']): readonly number[] {
  if ('values' in model) return [model.values];
  return 'tokens' in model ? [model.tokens] : [model.channels, ...sidesOf(model.image_size)];
}

/**
 * Return how images are resized before their centre is cropped to the model's size. Older manifests only have the
 * settings of the base model's image processor. Of these, the length of the shorter side counts.
 */
export function resizingOf({ base }: Manifest): Resizing {
  const processor = base?.processor as { readonly size?: { readonly shortest_edge?: unknown } | null } | null;
  const edge = processor?.size?.shortest_edge;
  return base?.resizing ?? { shortest_edge: typeof edge === 'number' && edge > 0 ? edge : null, whole: null };
}

/**
 * Return the roles of the files in each set. If the manifest does not list the sets, they follow from its files.
 */
export function offered({ engines, files, prefix }: Manifest): Readonly<Record<string, readonly string[]>> {
  if (Object.keys(engines).length > 0) return engines;
  const model =
    prefix === null
      ? ['training_model', 'eval_model', 'checkpoint']
      : ['prefix_model', 'suffix_training_model', 'suffix_eval_model', 'suffix_checkpoint'];
  const roles = [...model, 'optimizer_model'];
  return roles.every((role) => (files[role] ?? null) !== null) ? { [ORT_TRAINING]: roles } : {};
}

/** Return the files of the set `engine` by role. Throws CheckError if the manifest lacks one of them. */
export function filesOf(manifest: Manifest, engine: string): ReadonlyMap<string, Ref> {
  return new Map(
    (offered(manifest)[engine] ?? []).map((role) => {
      const file = manifest.files[role] ?? null;
      if (file === null) throw new CheckError(`manifest.files: ${role} is missing`);
      return [role, file];
    }),
  );
}

/**
 * Bytes available to a model. WebAssembly can address 4 GiB, of which a tenth is left for code, stack and
 * fragmentation.
 */
const WASM_BYTES = 0.9 * 2 ** 32;
/** Bytes for the results of one forward pass. Larger batches are no faster, and delay the next report of progress. */
const FORWARD_BYTES = 2 ** 25;
/** Largest number of examples in one forward pass. Larger batches are no faster, and users may have 50,000 examples. */
const FORWARD_EXAMPLES = 1_000;

/** Return how many examples to process in one forward pass. */
export function forwardBatch(manifest: Manifest): number {
  return Math.max(1, Math.min(FORWARD_EXAMPLES, Math.floor(FORWARD_BYTES / manifest.memory.forward_per_image)));
}

/**
 * Estimate the bytes for training on batches of `batch` examples: parameters with gradients and optimizer state, files,
 * and results.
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
