/**
 * The accuracy for each user with the base model and with the newest model, and its summary. Mirrors
 * agents/core/views/user_results.py, which describes how it is measured. Both must produce the results in
 * tests/vectors/user_results.json.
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

/** Number of large events that are parsed between two pauses. */
const PARSED_AT_ONCE = 200;

type Labels = readonly (number | null)[];

/** The accuracy of each user, sorted by name, and how it was measured. */
export interface UserResults extends Omit<UserSummary, 'users' | 'better' | 'worse' | 'before' | 'after' | 'lowest'> {
  readonly users: readonly UserAccuracy[];
}

/** The labels of all honest users, sorted by their names. */
interface Labelled {
  readonly labels: ReadonlyMap<string, Labels>;
  readonly hostile: number;
}

/** A user with the number of examples that were measured, and the sum of their results with both models. */
type Sums = readonly [user: string, measured: number, before: number, after: number];

/** Return whether each user has a personal model whose accuracy the events of the run do not have. */
export function needsMeasurement(entries: readonly Entry[]): boolean {
  const start = entries.find(({ type }) => type === 'run.started')?.event;
  if (start?.type !== 'fedbus.run.started') return false;
  const { kind, training, held_back } = start.data.config;
  // With Ditto, clients predict with the shared model.
  return traitsOf(kind).classes && (training.ditto > 0 || (training.personal.length > 0 && held_back === 0));
}

/**
 * Return the accuracy for each user, or null if it cannot be computed. `details` are those of the newest evaluation.
 * `pause` lets the browser draw while many events are parsed.
 */
export async function userResults(
  entries: readonly Entry[],
  details: ClassResults | null,
  pause: () => Promise<void>,
): Promise<UserResults | null> {
  const [data] = dataOf(entries, 'fedbus.run.started');
  if (data === undefined || !contentsOf(data).classes || !contentsOf(data).labels) return null;
  const all = new Map<string, Labels>();
  for (const { user, labels } of dataOf(entries, 'fedbus.images.labelled')) if (!all.has(user)) all.set(user, labels);
  const attackers = new Set(data.attackers);
  const honest = [...all.keys()].filter((user) => !attackers.has(user)).sort();
  const labelled = { labels: new Map(honest.map((user) => [user, all.get(user)!])), hostile: all.size - honest.length };
  const [personal, ditto] = [data.config.training.personal.length > 0, data.config.training.ditto > 0];
  // With Ditto, clients predict with the shared model.
  if (data.config.held_back && !ditto) {
    const { provider, error_rate } = data.config.labelling;
    const results = await onHeldBack(entries, data.base_model.sha256, labelled, pause);
    if (results !== null) return { ...results, personal, wrong_labels: provider === 'truth' ? error_rate : 0 };
  }
  // The events do not have the accuracy of personal models.
  if (personal || ditto) return null;
  const round = Math.max(0, ...dataOf(entries, 'fedbus.model.evaluated').map((evaluated) => evaluated.round));
  return details === null || round === 0 ? null : byClass(labelled, details, round);
}

function dataOf<T extends EventType>(entries: readonly Entry[], type: T): DataOf<T>[] {
  return entries.flatMap(({ event }) => (event?.type === type ? [event.data as DataOf<T>] : []));
}

/** Weight the accuracies on the held-out examples by the classes of each user's labels. */
function byClass(labelled: Labelled, { base, updated }: ClassResults, round: number): UserResults | null {
  const sums = [...labelled.labels].map(([user, labels]): Sums => {
    let [measured, before, after] = [0, 0, 0];
    for (const label of labels) {
      const first = label === null ? null : base.per_class[label];
      const last = label === null ? null : updated.per_class[label];
      if (first === null || first === undefined || last === null || last === undefined) continue;
      measured += 1;
      before += first;
      after += last;
    }
    return [user, measured, before, after];
  });
  return resultsOf('classes', round, labelled, sums);
}

/**
 * Use the predictions that clients reported for the examples held back from their users. Returns null if fewer than
 * half of the users were measured with the base model and with a later one.
 */
async function onHeldBack(
  entries: readonly Entry[],
  base: string,
  labelled: Labelled,
  pause: () => Promise<void>,
): Promise<UserResults | null> {
  const { labels } = labelled;
  let parsed = 0;
  const parse = async <T>(entry: Entry, check: Check<T>): Promise<T> => {
    if (++parsed % PARSED_AT_ONCE === 0) await pause();
    return fullData(entry, check);
  };
  const rounds = new Map([[base, 0]]);
  const heldBack = new Map<string, readonly number[]>();
  const updates: { readonly user: string; readonly model: string; readonly entry: Entry }[] = [];
  for (const entry of entries) {
    const { event } = entry;
    if (event?.type === 'fedbus.model.published') {
      if (!rounds.has(event.data.model.sha256)) rounds.set(event.data.model.sha256, event.data.round);
    } else if (event?.type === 'fedbus.task.assigned') {
      const { user } = event.data;
      const all = labels.get(user);
      if (all === undefined || heldBack.has(user)) continue;
      const data = await parse(entry, Task);
      heldBack.set(
        user,
        all.flatMap((label, index) => (label !== null && data.labels[index] === null ? [index] : [])),
      );
    } else if (event?.type === 'fedbus.update.submitted') {
      const { user, base_model: model, metrics } = event.data;
      if (labels.has(user) && metrics.predictions > 0) updates.push({ user, model, entry });
    }
  }
  const first = new Map(
    updates.flatMap((update) =>
      update.model === base && heldBack.get(update.user)?.length ? [[update.user, update]] : [],
    ),
  );
  const counts = new Map<string, number>();
  for (const { user, model } of updates) {
    if (model !== base && first.has(user)) counts.set(model, (counts.get(model) ?? 0) + 1);
  }
  const often = [...counts].filter(([, count]) => 2 * count >= labels.size);
  const round = Math.max(0, ...often.map(([model]) => rounds.get(model) ?? 0));
  if (round === 0) return null;
  const last = new Map(
    updates.flatMap((update) =>
      rounds.get(update.model) === round && first.has(update.user) ? [[update.user, update]] : [],
    ),
  );
  const correct = async (user: string, entry: Entry): Promise<number> => {
    const { predictions } = (await parse(entry, UpdateSubmitted)).metrics;
    return heldBack.get(user)!.filter((index) => predictions[index] === labels.get(user)![index]).length;
  };
  const sums: Sums[] = [];
  for (const user of labels.keys()) {
    const [before, after] = [first.get(user), last.get(user)];
    if (before === undefined || after === undefined) sums.push([user, 0, 0, 0]);
    else {
      sums.push([
        user,
        heldBack.get(user)!.length,
        await correct(user, before.entry),
        await correct(user, after.entry),
      ]);
    }
  }
  return resultsOf('held-back', round, labelled, sums);
}

function resultsOf(
  measured_on: UserResults['measured_on'],
  round: number,
  { labels, hostile }: Labelled,
  sums: readonly Sums[],
): UserResults | null {
  const users = sums.flatMap(([user, measured, before, after]) => {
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
  const [count, tenth] = [accuracies.length, tenthOf(accuracies.length)];
  const ordered = [...accuracies].sort((a, b) => a - b);
  const mean = sum(accuracies) / count;
  const histogram = new Array<number>(BINS).fill(0);
  for (const accuracy of accuracies) histogram[Math.min(Math.trunc(accuracy * BINS), BINS - 1)]! += 1;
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

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
