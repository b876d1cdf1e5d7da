/**
 * Writes the ZIP file of `Model.export`: a folder like that of `fedbus artifacts build`, with the newly trained
 * weights.
 */
import { zipSync } from 'fflate';
import { sha256Hex } from '../../objects/digest';
import { ORT_TRAINING } from '../../schemas/generated/constants';
import { offered } from '../../training/manifest';
import type { Classes } from './classes';
import { MANIFEST, type ModelFiles, TRAINABLE } from './model_files';

/** Files for the `ort-training` engine that a model with frozen layers has, but does not list under that engine. */
const OF_ORT_TRAINING = /^(training_model|eval_model|checkpoint)$/;

/** The parts of a manifest's JSON that an export changes. */
interface WrittenManifest {
  files: Record<string, { path: string; sha256: string }>;
  model: { classes: readonly string[] };
  base: object;
}

/**
 * Return a ZIP file of the model with other parameters. The page has trained the class `names[i]` on the model's output
 * `outputs[i]`, so that output gets this name.
 */
export async function exportModel(
  files: ModelFiles,
  parameters: Float32Array<ArrayBuffer>,
  { names, outputs }: Classes,
): Promise<Blob> {
  const { manifest } = files;
  // Edit the original JSON, because the parsed `manifest` has only the fields that this client reads.
  const written = JSON.parse(files.json, keepNumber) as WrittenManifest;
  // Drop the `ort-training` engine, because its files contain the old parameters and repeat the frozen ones. A file
  // stays if another engine needs it too.
  const { [ORT_TRAINING]: dropped = [], ...engines } = offered(manifest);
  const needed = Object.values(engines).flat();
  const roles = Object.keys(manifest.files).filter((role) => {
    if (!manifest.files[role]) return false;
    const isOfOrtTraining = dropped.includes(role) || OF_ORT_TRAINING.test(role);
    return needed.includes(role) || !isOfOrtTraining;
  });

  const trainable = new Uint8Array(parameters.buffer);
  const contents: Record<string, Uint8Array> = {};
  for (const role of roles) {
    contents[written.files[role]!.path] = role === TRAINABLE ? trainable : await files.get(manifest.files[role]!);
  }
  written.files = Object.fromEntries(roles.map((role) => [role, written.files[role]!]));
  written.files[TRAINABLE]!.sha256 = await sha256Hex(trainable);

  const renamed = new Map(outputs.map((output, index) => [output, names[index]!]));
  const classes = manifest.model.classes.map((name, output) => renamed.get(output) ?? name);
  written.model.classes = classes;
  // If the page uses only some outputs, or another order, record its classes as `used_classes`. A page that loads the
  // exported model then gets the same ones.
  const usesAll = classes.every((name, index) => name === names[index]);
  const base = { ...written.base, used_classes: usesAll ? undefined : names };
  // `prefix` describes how the files of `ort-training` split off the frozen layers, so it goes with them.
  contents[MANIFEST] = new TextEncoder().encode(JSON.stringify({ ...written, engines, prefix: null, base }, null, 2));
  // Weights hardly compress.
  return new Blob([zipSync(contents, { level: 0 }) as Uint8Array<ArrayBuffer>], { type: 'application/zip' });
}

/** Keep a number as it was written, if the browser can. Python distinguishes 1.0 from 1 in the settings of a model. */
function keepNumber(_: string, value: unknown, context?: { source?: string }): unknown {
  const { rawJSON } = JSON as { rawJSON?: (source: string) => unknown };
  if (typeof value === 'number' && rawJSON && context?.source) return rawJSON(context.source);
  return value;
}
