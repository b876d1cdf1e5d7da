/** Writes a model with new weights as a ZIP file of an artifact folder. */
import { zipSync } from 'fflate';
import { sha256Hex } from '../../objects/store';
import { ORT_TRAINING } from '../../schemas/generated/constants';
import { offered } from '../../training/manifest';
import { MANIFEST, type ModelFiles, TRAINABLE } from './model_files';

/** The roles that a model with frozen layers also has for `ort-training`, although no engine opens them. */
const OF_ORT_TRAINING = /^(training_model|eval_model|checkpoint)$/;

/** The parts of a manifest's JSON that an export changes. */
interface WrittenManifest {
  files: Record<string, { path: string; sha256: string }>;
  model: { classes: readonly string[] };
  base: object;
}

/** Return a ZIP file of the model with other parameters. `classes` replace the first ones of the manifest. */
export async function exportModel(
  files: ModelFiles,
  parameters: Float32Array<ArrayBuffer>,
  classes: readonly string[],
): Promise<Blob> {
  const { manifest } = files;
  const written = JSON.parse(files.json, keepNumber) as WrittenManifest;
  // The files of `ort-training` contain the old parameters, and repeat the frozen ones.
  const { [ORT_TRAINING]: dropped = [], ...engines } = offered(manifest);
  const needed = Object.values(engines).flat();
  const roles = Object.keys(manifest.files).filter(
    (role) =>
      manifest.files[role] && (needed.includes(role) || !(dropped.includes(role) || OF_ORT_TRAINING.test(role))),
  );
  const trainable = new Uint8Array(parameters.buffer);
  const contents: Record<string, Uint8Array> = {};
  for (const role of roles) {
    contents[written.files[role]!.path] = role === TRAINABLE ? trainable : await files.get(manifest.files[role]!);
  }
  written.files = Object.fromEntries(roles.map((role) => [role, written.files[role]!]));
  written.files[TRAINABLE]!.sha256 = await sha256Hex(trainable);
  written.model.classes = withUnused(classes, manifest.model.classes);
  const isPart = classes.length < manifest.model.classes.length;
  const base = { ...written.base, used_classes: isPart ? classes.length : undefined };
  contents[MANIFEST] = new TextEncoder().encode(JSON.stringify({ ...written, engines, prefix: null, base }, null, 2));
  // Weights hardly compress.
  return new Blob([zipSync(contents, { level: 0 }) as Uint8Array<ArrayBuffer>], { type: 'application/zip' });
}

/** Return a different name for each of a model's outputs. Those after the `used` ones keep theirs if it is free. */
export function withUnused(used: readonly string[], outputs: readonly string[]): string[] {
  const names = new Set(used);
  for (let name of outputs.slice(used.length)) {
    for (let number = names.size; names.has(name); number++) name = `unused ${number}`;
    names.add(name);
  }
  return [...names];
}

/** Keep a number as it was written, if the browser can. Python distinguishes 1.0 from 1 in the settings of a model. */
function keepNumber(_: string, value: unknown, context?: { source?: string }): unknown {
  const { rawJSON } = JSON as { rawJSON?: (source: string) => unknown };
  return typeof value === 'number' && rawJSON && context?.source ? rawJSON(context.source) : value;
}
