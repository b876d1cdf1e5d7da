/**
 * Flattens a run's settings into the rows of a table, explains each row, and finds the rows in which runs differ.
 */
import { NO_LAST_ROUND, type Simulated } from '../schemas/generated/events';
import type { Ref } from '../schemas/generated/protocol';
import { OF_AVERAGING } from '../schemas/generated/results';
import { DEFAULT_CLIP_NORM, LABELLERS_OF, SETTING_HELP, SETTING_KEYS } from '../schemas/generated/settings';

/** Settings as text, by dotted name. */
export type Flat = ReadonlyMap<string, string>;

/** The longest list that is written out. A longer one, such as a table of cosines, would fill the page. */
const MOST_LISTED_VALUES = 8;

/** Return every setting by its dotted name, in the order of the config. Of a long list, only the length is shown. */
export function flatten(config: unknown, prefix = ''): Map<string, string> {
  const settings = new Map<string, string>();
  if (typeof config !== 'object' || config === null) return settings;
  for (const [name, value] of Object.entries(config)) {
    const path = prefix + name;
    if (Array.isArray(value)) {
      settings.set(path, value.length > MOST_LISTED_VALUES ? `${value.length} values` : value.join(', '));
    } else if (typeof value === 'object' && value !== null) {
      for (const [inner, text] of flatten(value, `${path}.`)) settings.set(inner, text);
    } else {
      settings.set(path, value === null ? 'none' : String(value));
    }
  }
  return settings;
}

const helpTexts = new Map<string, string>(Object.entries(SETTING_HELP));
/** For some settings, the only sources of labels (`labelling.provider`) that use them. */
const labellersOf = new Map<string, readonly string[]>(Object.entries(LABELLERS_OF));
const keys = new Map<string, string>(Object.entries(SETTING_KEYS));
/** The help texts of settings that mean something else in a run with visitors. */
const FOR_VISITORS = new Map([
  ['seed', "Random seed of the visitors' tasks."],
  ['images_per_user', 'Most examples of a visitor in one update.'],
  ['quorum.fraction', "Fraction of a round's places whose updates close it."],
]);

/** Return a setting's key in a run file. Some settings were renamed there, while events keep the earlier name. */
export const keyOf = (path: string): string => keys.get(path) ?? path;

/** Return what a setting with this value means, or an empty text for a row that users cannot set. */
export function meaningOf(name: string, value: string, settings: Flat = new Map()): string {
  // In a run at sites, the deadline does not end a round, but limits how long a site may stay away before it is
  // excused.
  if (name === 'quorum.deadline_s' && settings.has('sites'))
    return 'Seconds of absence after which a round with its quorum excuses a site.';
  if (name === 'strategy' && value === 'scaffold') {
    return 'SCAFFOLD: clients correct their steps by how far they drift apart.';
  }
  if (settings.has('visitors.places') && FOR_VISITORS.has(name)) return FOR_VISITORS.get(name)!;
  return helpTexts.get(name) ?? '';
}

/** The parts of a `run.started` event that determine how the run proceeds. */
export interface RunStart {
  readonly findings?: readonly string[];
  readonly config: unknown;
  /** How the dataset is divided among the users. */
  readonly partition?: string;
  readonly dataset: Ref;
  /** The manifest of the model's files. `base_model` has the weights from which round 1 starts. */
  readonly artifacts: Ref;
  readonly base_model: Ref;
  readonly simulated?: Partial<Simulated> | null;
}

/** Sites bring their own labelled data, and a round waits for them without a grace period or extensions. */
const NOT_AT_SITES = /^(images_per_user|partition|labelling\..*|quorum\.(grace_s|extensions))$/;
/** Own code replaces the built-in training loop. */
const NOT_IN_CODE = /^training\.(epochs|select|batch_size|augmentation.*)$/;
/** Visitors bring their own labelled examples and come at any time, so there is no list of users and no deadline. */
const NOT_WITH_VISITORS = /^(users|fraction|data|partition|labelling\..*|quorum\.(deadline_s|extensions))$/;
/**
 * A fit averages no updates and chooses no best round. Unlike the patterns above, this set has only the first parts of
 * dotted names.
 */
const NOT_IN_FITS = new Set<string>([...OF_AVERAGING, 'max_update_norm', 'best_by', 'base model']);

/** Digits of a SHA-256 that are shown: enough to distinguish two objects. */
const DIGEST_DIGITS = 12;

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
    // The server cannot inspect a masked update, so clients always clip their updates and all have the same weight,
    // whatever these settings say.
    all.set('training.encoding', 'masked').set('over_norm', 'clip').set('equal_weights', 'true');
    if (all.get('max_update_norm') === 'none') all.set('max_update_norm', String(DEFAULT_CLIP_NORM));
  }
  if (all.get('rounds') === String(NO_LAST_ROUND)) all.set('rounds', 'no last round');
  return new Map([...all].filter(([name]) => hasEffect(name, all)));
}

/** Return whether a setting makes a difference in a run with these settings. */
function hasEffect(name: string, settings: Flat): boolean {
  if (settings.has('sites') && NOT_AT_SITES.test(name)) return false;
  if (settings.has('visitors.places') && NOT_WITH_VISITORS.test(name)) return false;
  if (settings.has('fit') && NOT_IN_FITS.has(name.split('.')[0]!)) return false;
  // With class sums, clients take no training steps.
  if (settings.get('strategy') === 'class-sums' && name.startsWith('training.')) return false;
  if (settings.has('code_digest') && NOT_IN_CODE.test(name)) return false;
  if (!isForImages(settings) && name.startsWith('training.augmentation')) return false;
  const labeller = settings.get('labelling.provider');
  const usedBy = labellersOf.get(name);
  return labeller === undefined || usedBy === undefined || usedBy.includes(labeller);
}

/**
 * Return whether the run trains on images, the only examples that are augmented. Image classification is the default
 * task type, so the config then omits `kind`.
 */
export const isForImages = (settings: Flat): boolean => !settings.has('kind');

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
