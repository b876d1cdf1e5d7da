/**
 * Computes each user's accuracy with the base model and with the run's result, from its events, and summarises
 * these accuracies. There are two methods:
 * - `held-back`: the run has excluded some of each user's own examples from training (the setting `held_back`). Clients
 *   still predict them in each task, which measures the model that the task starts from.
 * - `classes`: otherwise the accuracy is estimated. The held-out examples give an accuracy for each class, and these
 *   are averaged over the user's labels.
 *
 * Users have personal models if some layers stay their own (`training.personal`), or with the method Ditto.
 *
 * Mirrors fedbus/runs/views/user_results.py. Both must produce the results in tests/vectors/user_results.json.
 */
import type { Check } from '../schemas/checks';
import { UpdateSubmitted } from '../schemas/generated/events';
import { Task } from '../schemas/generated/protocol';
import {
  BINS,
  type Distribution,
  MOST_LISTED_USERS,
  type UserAccuracy,
  type UserSummary,
} from '../schemas/generated/results';
import { contentsOf, traitsOf } from './contents';
import type { ClassResults } from './details';
import { type DataOf, type Entry, type EventType, fullData } from './entry';
import { sum } from './statistics';

/** Number of large events that are parsed between two pauses. */
const PARSED_AT_ONCE = 200;

/** The class index of each of a user's examples, or null for one without a label. */
type Labels = readonly (number | null)[];

/** The accuracy of each user, sorted by name, and how it was measured. */
export interface UserResults extends Omit<UserSummary, 'users' | 'better' | 'worse' | 'before' | 'after' | 'lowest'> {
  readonly users: readonly UserAccuracy[];
}

/** The labels of all honest users, sorted by their names. */
interface Labelled {
  readonly labels: ReadonlyMap<string, Labels>;
  /** The number of simulated attackers, who are left out. */
  readonly hostile: number;
}

/** A user with the number of measured examples, and how many of them each model gets right, or is expected to. */
interface Sums {
  readonly user: string;
  readonly measured: number;
  readonly before: number;
  readonly after: number;
}

/** An update with predictions. `model` is the digest of the model that made them. */
interface Predicted {
  readonly user: string;
  readonly model: string;
  readonly entry: Entry;
}

/** Parses all data of an event, and lets the browser draw now and then. */
type Parse = <T>(entry: Entry, check: Check<T>) => Promise<T>;

/** Return whether users have personal classifiers whose accuracy is not in the events, but has to be measured apart. */
export function needsMeasurement(entries: readonly Entry[]): boolean {
  const start = entries.find(({ type }) => type === 'run.started')?.event;
  if (start?.type !== 'fedbus.run.started') return false;
  const { kind, training, held_back } = start.data.config;
  if (!traitsOf(kind).classes) return false;
  // With Ditto, clients report the predictions of the shared model, and never those of the personal one.
  if (training.ditto > 0) return true;
  // Personal layers take part in the predictions, but only held-back examples give a fair accuracy.
  return training.personal.length > 0 && held_back === 0;
}

/**
 * Return the accuracy for each user, or null if it cannot be computed. `details` has the accuracies by class of the
 * `base` model and of the one of `roundOfDetails` (`updated`), by default the newest evaluated one. `pause` lets the
 * browser draw while many events are parsed.
 */
export async function userResults(
  entries: readonly Entry[],
  details: ClassResults | null,
  pause: () => Promise<void>,
  roundOfDetails?: number,
): Promise<UserResults | null> {
  const [started] = dataOf(entries, 'fedbus.run.started');
  // Both methods need a classifier, and users whose labels the server has.
  if (started === undefined || !contentsOf(started).classes || !contentsOf(started).labels) return null;
  const labelled = honestLabels(entries, new Set(started.attackers));
  const personal = started.config.training.personal.length > 0;
  const ditto = started.config.training.ditto > 0;
  // Ditto's reported predictions are those of the shared model, so they say nothing about the personal ones.
  if (started.config.held_back && !ditto) {
    const { error_rate } = started.config.labelling;
    const provider = dataOf(entries, 'fedbus.images.labelled')[0]?.provider;
    // Personal models are always the newest ones.
    const until = personal ? undefined : roundOfDetails;
    const results = await onHeldBack(entries, started.base_model.sha256, labelled, pause, until);
    // The provider `truth` uses the dataset's labels, and makes the share `error_rate` of them wrong on purpose.
    if (results !== null) return { ...results, personal, wrong_labels: provider === 'truth' ? error_rate : 0 };
  }
  // The accuracies by class are those of the shared model, so they do not apply to personal models.
  if (personal || ditto) return null;
  const newest = Math.max(0, ...dataOf(entries, 'fedbus.model.evaluated').map((evaluated) => evaluated.round));
  const round = roundOfDetails ?? newest;
  return details === null || round === 0 ? null : byClass(labelled, details, round);
}

function honestLabels(entries: readonly Entry[], attackers: ReadonlySet<string>): Labelled {
  const all = new Map<string, Labels>();
  for (const { user, labels } of dataOf(entries, 'fedbus.images.labelled')) {
    if (!all.has(user)) all.set(user, labels);
  }
  const honest = [...all.keys()].filter((user) => !attackers.has(user)).sort();
  const labels = new Map(honest.map((user) => [user, all.get(user)!]));
  return { labels, hostile: all.size - honest.length };
}

function dataOf<T extends EventType>(entries: readonly Entry[], type: T): DataOf<T>[] {
  return entries.flatMap(({ event }) => (event?.type === type ? [event.data as DataOf<T>] : []));
}

/** Estimate each user's accuracy from the held-out examples. Classes without an accuracy there are skipped. */
function byClass(labelled: Labelled, { base, updated }: ClassResults, round: number): UserResults | null {
  const sums = [...labelled.labels].map(([user, labels]): Sums => {
    let measured = 0;
    let before = 0;
    let after = 0;
    for (const label of labels) {
      if (label === null) continue;
      const baseAccuracy = base.per_class[label] ?? null;
      const newestAccuracy = updated.per_class[label] ?? null;
      if (baseAccuracy === null || newestAccuracy === null) continue;
      measured += 1;
      before += baseAccuracy;
      after += newestAccuracy;
    }
    return { user, measured, before, after };
  });
  return resultsOf('classes', round, labelled, sums);
}

/**
 * Use the predictions that clients reported for the examples held back from their users. Returns null if fewer than
 * half of the users were measured with the base model and with a later one, up to the round `until`.
 */
async function onHeldBack(
  entries: readonly Entry[],
  baseDigest: string,
  labelled: Labelled,
  pause: () => Promise<void>,
  until = Infinity,
): Promise<UserResults | null> {
  const { labels } = labelled;
  let parsed = 0;
  const parse: Parse = async (entry, check) => {
    parsed += 1;
    if (parsed % PARSED_AT_ONCE === 0) await pause();
    return fullData(entry, check);
  };
  const { roundOfModel, heldBack, updates } = await collectPredictions(entries, baseDigest, labels, parse);
  const withBase = lastByUser(updates.filter(({ user, model }) => model === baseDigest && heldBack.get(user)?.length));

  // Find the newest model for which at least half of all users have predictions, as well as for the base model.
  const updatesByModel = new Map<string, number>();
  for (const { user, model } of updates) {
    if (model !== baseDigest && withBase.has(user)) updatesByModel.set(model, (updatesByModel.get(model) ?? 0) + 1);
  }
  const widelyMeasured = [...updatesByModel].filter(([, count]) => 2 * count >= labels.size);
  const rounds = widelyMeasured.map(([model]) => roundOfModel.get(model) ?? 0);
  const round = Math.max(0, ...rounds.filter((number) => number <= until));
  if (round === 0) return null;
  const withNewest = lastByUser(updates.filter(({ model }) => roundOfModel.get(model) === round));

  const countCorrect = async ({ user, entry }: Predicted): Promise<number> => {
    const { predictions } = (await parse(entry, UpdateSubmitted)).metrics;
    return heldBack.get(user)!.filter((index) => predictions[index] === labels.get(user)![index]).length;
  };
  const sums: Sums[] = [];
  for (const user of labels.keys()) {
    if (withBase.has(user) && withNewest.has(user)) {
      const before = await countCorrect(withBase.get(user)!);
      const after = await countCorrect(withNewest.get(user)!);
      sums.push({ user, measured: heldBack.get(user)!.length, before, after });
    } else {
      sums.push({ user, measured: 0, before: 0, after: 0 });
    }
  }
  return resultsOf('held-back', round, labelled, sums);
}

const lastByUser = (updates: readonly Predicted[]): Map<string, Predicted> =>
  new Map(updates.map((update) => [update.user, update]));

/**
 * Return the round of each model by its digest, the indices of each user's held-back examples, and the updates with
 * predictions.
 */
async function collectPredictions(entries: readonly Entry[], base: string, labels: Labelled['labels'], parse: Parse) {
  const roundOfModel = new Map([[base, 0]]);
  const heldBack = new Map<string, readonly number[]>();
  const updates: Predicted[] = [];
  for (const entry of entries) {
    const { event } = entry;
    if (event?.type === 'fedbus.model.published') {
      if (!roundOfModel.has(event.data.model.sha256)) roundOfModel.set(event.data.model.sha256, event.data.round);
    } else if (event?.type === 'fedbus.task.assigned') {
      const { user } = event.data;
      const all = labels.get(user);
      if (all === undefined || heldBack.has(user)) continue;
      const task = await parse(entry, Task);
      // A task hides the label of a held-back example.
      const indices = [...all.keys()].filter((index) => all[index] !== null && task.labels[index] === null);
      heldBack.set(user, indices);
    } else if (event?.type === 'fedbus.update.submitted') {
      const { user, base_model: model, metrics } = event.data;
      // The parsed event keeps only the number of predictions. The list itself is parsed later, where it is needed.
      if (labels.has(user) && metrics.predictions > 0) updates.push({ user, model, entry });
    }
  }
  return { roundOfModel, heldBack, updates };
}

/** Turn the sums into accuracies. Users without a measured example are only counted. Return null if none has one. */
function resultsOf(
  measured_on: UserResults['measured_on'],
  round: number,
  { labels, hostile }: Labelled,
  sums: readonly Sums[],
): UserResults | null {
  const users = sums.flatMap(({ user, measured, before, after }) => {
    const examples = labels.get(user)!.filter((label) => label !== null).length;
    return measured === 0 ? [] : [{ user, examples, before: before / measured, after: after / measured }];
  });
  if (users.length === 0) return null;
  return {
    measured_on,
    round,
    users,
    hostile,
    unmeasured: sums.length - users.length,
    wrong_labels: 0,
    personal: false,
  };
}

/** Reduce the accuracies to their means, their distribution and the users with the lowest ones. */
export function summaryOf({ users, ...rest }: UserResults): UserSummary {
  const weights = users.map(({ examples }) => examples);
  return {
    ...rest,
    users: users.length,
    better: users.filter(({ before, after }) => after > before).length,
    worse: users.filter(({ before, after }) => after < before).length,
    before: distribution(
      users.map(({ before }) => before),
      weights,
    ),
    after: distribution(
      users.map(({ after }) => after),
      weights,
    ),
    lowest: [...users].sort((a, b) => a.after - b.after).slice(0, Math.min(tenthOf(users.length), MOST_LISTED_USERS)),
  };
}

function distribution(accuracies: readonly number[], weights: readonly number[]): Distribution {
  const count = accuracies.length;
  const tenth = tenthOf(count);
  const ordered = [...accuracies].sort((a, b) => a - b);
  const mean = sum(accuracies) / count;
  const histogram = new Array<number>(BINS).fill(0);
  for (const accuracy of accuracies) {
    const bin = Math.min(Math.trunc(accuracy * BINS), BINS - 1);
    histogram[bin]! += 1;
  }
  return {
    mean,
    weighted_mean: sum(accuracies.map((accuracy, index) => accuracy * weights[index]!)) / sum(weights),
    standard_deviation: Math.sqrt(sum(accuracies.map((accuracy) => (accuracy - mean) * (accuracy - mean))) / count),
    worst_tenth: sum(ordered.slice(0, tenth)) / tenth,
    best_tenth: sum(ordered.slice(-tenth)) / tenth,
    histogram,
  };
}

/** Return how many users are a tenth of them, at least one. */
const tenthOf = (users: number): number => Math.ceil(users / 10);
