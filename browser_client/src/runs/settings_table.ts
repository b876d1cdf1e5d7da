/** Flatten a run's settings into a table, and compare the settings of several runs. */
import { DEFAULT_CLIP_NORM, LABELLERS_OF, SETTING_HELP, SETTING_KEYS } from '../schemas/generated/settings';
import { NO_LAST_ROUND, type Progress, type Simulated } from '../schemas/generated/events';
import type { Ref } from '../schemas/generated/protocol';
import { OF_AVERAGING } from '../schemas/generated/results';

/** Settings as text, by dotted name. */
export type Flat = ReadonlyMap<string, string>;

/** Return every setting by its dotted name, in the order of the config. Of a long list, only the length is shown. */
export function flatten(config: unknown, prefix = ''): Map<string, string> {
  const settings = new Map<string, string>();
  if (typeof config !== 'object' || config === null) return settings;
  for (const [name, value] of Object.entries(config)) {
    const path = prefix + name;
    if (Array.isArray(value)) settings.set(path, value.length > 8 ? `${value.length} values` : value.join(', '));
    else if (typeof value === 'object' && value !== null) {
      for (const [inner, text] of flatten(value, `${path}.`)) settings.set(inner, text);
    } else settings.set(path, value === null ? 'none' : String(value));
  }
  return settings;
}

const helpTexts = new Map<string, string>(Object.entries(SETTING_HELP));
const labellersOf = new Map<string, readonly string[]>(Object.entries(LABELLERS_OF));
const keys = new Map<string, string>(Object.entries(SETTING_KEYS));
const FOR_VISITORS = new Map([
  ['seed', "Random seed of the visitors' tasks."],
  ['images_per_user', 'Most examples of a visitor in one update.'],
  ['quorum.fraction', "Fraction of a round's places whose updates close it."],
]);

/** Return the documented key of a setting. Events keep earlier names. */
export const keyOf = (path: string): string => keys.get(path) ?? path;

/** Return what a setting with this value means, or an empty text for a row that users cannot set. */
export function meaningOf(name: string, value: string, settings: Flat = new Map()): string {
  if (name === 'quorum.deadline_s' && settings.has('sites'))
    return 'Seconds of absence after which a round with its quorum excuses a site.';
  if (name === 'strategy' && value === 'scaffold') {
    return 'SCAFFOLD: clients correct their steps by how far they drift apart.';
  }
  return (settings.has('visitors.places') && FOR_VISITORS.get(name)) || (helpTexts.get(name) ?? '');
}

/** The parts of a `run.started` event that determine how the run proceeds. */
export interface RunStart {
  readonly findings?: readonly string[];
  readonly config: unknown;
  readonly partition?: string;
  readonly dataset: Ref;
  readonly artifacts: Ref;
  readonly base_model: Ref;
  readonly simulated?: Partial<Simulated> | null;
}

/** The settings without an effect in a run at sites, and those that their own code ignores. */
const NOT_AT_SITES = /^(images_per_user|partition|labelling\..*|quorum\.(grace_s|extensions))$/;
const NOT_IN_CODE = /^training\.(epochs|select|batch_size|augmentation.*)$/;
const NOT_WITH_VISITORS = /^(users|fraction|data|partition|labelling\..*|quorum\.(deadline_s|extensions))$/;
const NOT_IN_FITS = new Set<string>([...OF_AVERAGING, 'max_update_norm', 'best_by', 'base model']);

/** Digits of a SHA-256 that are shown: enough to distinguish two objects. */
const DIGEST_DIGITS = 12;

/** Shorten a SHA-256 for display. */
export function shortDigest(sha256: string): string {
  return sha256.slice(0, DIGEST_DIGITS);
}

/**
 * Return every setting that the run uses, the partition of the data, how the run was simulated, and digests of data,
 * artifacts and base model. The digests reveal differences between runs with equal settings.
 */
export function settingsOf(start: RunStart | null): Flat {
  if (start === null) return new Map();
  const all = flatten(start.config);
  if (start.partition !== undefined) all.set('partition', start.partition);
  if (start.simulated) all.set('simulated', 'yes');
  if (start.simulated?.devices) all.set('devices', start.simulated.devices);
  if (all.has('code_digest')) all.set('code_digest', shortDigest(all.get('code_digest')!));
  all.set('data', shortDigest(start.dataset.sha256));
  all.set('artifacts', shortDigest(start.artifacts.sha256));
  all.set('base model', shortDigest(start.base_model.sha256));
  if (all.has('protection.enabled')) {
    // A protected run overrules these settings.
    all.set('training.encoding', 'masked').set('over_norm', 'clip').set('equal_weights', 'true');
    if (all.get('max_update_norm') === 'none') all.set('max_update_norm', String(DEFAULT_CLIP_NORM));
  }
  if (all.get('rounds') === String(NO_LAST_ROUND)) all.set('rounds', 'no last round');
  const labeller = all.get('labelling.provider');
  const isUsed = (name: string): boolean =>
    !(all.has('sites') && NOT_AT_SITES.test(name)) &&
    !(all.has('visitors.places') && NOT_WITH_VISITORS.test(name)) &&
    !(all.has('fit') && NOT_IN_FITS.has(name.split('.')[0]!)) &&
    !(all.get('strategy') === 'class-sums' && name.startsWith('training.')) &&
    !(all.has('code_digest') && NOT_IN_CODE.test(name)) &&
    (labeller === undefined || (labellersOf.get(name)?.includes(labeller) ?? true));
  // A config without a task type is for images, the only examples that are augmented.
  const isAugmented = !all.has('kind');
  return new Map(
    [...all].filter(([name]) => isUsed(name) && (isAugmented || !name.startsWith('training.augmentation'))),
  );
}

/**
 * Return whether clients train on all labelled examples, or only on the misclassified ones. Mirrors RunConfig.steps in
 * agents/core/schemas/run_config.py.
 */
export function trainsOnAll(start: RunStart | null): boolean {
  const settings = flatten(start?.config);
  return (settings.get('training.select') ?? (settings.has('kind') ? 'all' : 'mismatched')) === 'all';
}

/** Return the label for the number of processed training examples, which includes each epoch and augmented copy. */
export function processedLabel(start: RunStart | null): string {
  const settings = flatten(start?.config);
  if (settings.has('fit')) return 'rows';
  if (settings.has('sites')) return 'training examples';
  const epochs = settings.get('training.epochs') ?? '1';
  // Only misclassified images are augmented.
  const hasCopies = !settings.has('kind') && !trainsOnAll(start) && settings.get('training.augmentations') !== '0';
  const passes = epochs === '1' ? '' : ` in ${epochs} epochs`;
  return `training examples processed${passes}${hasCopies ? ', incl. augmented copies' : ''}`;
}

/**
 * Return a function that estimates from the progress of a task how many examples its whole training processes. Each
 * epoch and augmented copy counts.
 */
export function expectedExamples(
  start: RunStart | null,
): (progress: Pick<Progress, 'images_seen' | 'mismatched_images'>) => number {
  const settings = flatten(start?.config);
  const epochs = Number(settings.get('training.epochs') ?? 1);
  if (trainsOnAll(start)) return ({ images_seen }) => epochs * images_seen;
  const copies = settings.has('kind') ? 0 : Number(settings.get('training.augmentations') ?? 0);
  return ({ mismatched_images }) => epochs * (1 + copies) * mismatched_images;
}

export interface Difference {
  readonly name: string;
  /** One value for each run, empty if the run does not have the setting. */
  readonly values: readonly string[];
}

/** Return the settings that are not the same in all runs. */
export function differences(runs: readonly Flat[]): readonly Difference[] {
  const names = new Set(runs.flatMap((settings) => [...settings.keys()]));
  return [...names].flatMap((name) => {
    const values = runs.map((settings) => settings.get(name) ?? '');
    return new Set(values).size > 1 ? [{ name, values }] : [];
  });
}
