/** Reads the manifest of a model's artifacts. */
import { CheckError, parseJson } from '../schemas/checks';
import { ORT_TRAINING } from '../schemas/generated/constants';
import { type ImageSpec, Manifest, type Resizing } from '../schemas/generated/manifest';
import type { Ref } from '../schemas/generated/protocol';

/** The number of Pillow's filter. */
const BILINEAR = 2;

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
  if (base?.resizing) return base.resizing;
  const processor = base?.processor as { readonly size?: { readonly shortest_edge?: unknown } | null } | null;
  const edge = processor?.size?.shortest_edge;
  const isLength = typeof edge === 'number' && edge > 0;
  return { resample: BILINEAR, shortest_edge: isLength ? edge : null, whole: null, rounded: null };
}

/**
 * Return the sets of files that the model offers to engines, as lists of roles by the name of the set. An old manifest
 * lists no sets. It offers only that for onnxruntime's training API, provided that it has all of its files.
 */
export function offered({ engines, files, prefix }: Manifest): Readonly<Record<string, readonly string[]>> {
  if (Object.keys(engines).length > 0) return engines;
  const model =
    prefix === null
      ? ['training_model', 'eval_model', 'checkpoint']
      : ['prefix_model', 'suffix_training_model', 'suffix_eval_model', 'suffix_checkpoint'];
  const roles = [...model, 'optimizer_model'];
  const hasAllFiles = roles.every((role) => files[role]);
  return hasAllFiles ? { [ORT_TRAINING]: roles } : {};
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
