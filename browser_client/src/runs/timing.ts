/**
 * Measures how long a round, its stages and its tasks took, from the times of their events.
 *
 * A round is requested (`started_at`), may wait for labels (`labelled_at`), and assigns its tasks (`planned_at`). It
 * takes updates until it closes or fails (`ended_at`). Its new model is then published and evaluated.
 */
import type { RoundView, TaskView } from './round_view';
import { median } from './statistics';

/** The stages of a round, in order. `updates` replaces `waiting` and `training` if the clients report no times. */
export const STAGES = [
  'labelling',
  'planning',
  'waiting',
  'training',
  'updates',
  'helpers',
  'aggregation',
  'evaluation',
] as const;
export type Stage = (typeof STAGES)[number];

/** Return the seconds between two ISO 8601 times, or null if one is unknown. */
export function secondsBetween(from: string | null, to: string | null): number | null {
  if (from === null || to === null) return null;
  const milliseconds = Date.parse(to) - Date.parse(from) + belowMs(to) - belowMs(from);
  return Math.max(0, milliseconds / 1000);
}

/**
 * Return the fraction of a millisecond that `Date` drops. Without it, sums of short rounds would differ from Python's.
 */
function belowMs(time: string): number {
  const furtherDigits = /\.\d{3}(\d+)/.exec(time)?.[1] ?? '0';
  return Number(`0.${furtherDigits}`);
}

/** Return the seconds from the round's start to its new model without labelling, or null before that model. */
export const roundSeconds = (round: RoundView): number | null =>
  secondsBetween(round.labelled_at ?? round.started_at, round.published_at);

/** Return the median of `roundSeconds`, or null if no round has a model. */
export const usualSeconds = (rounds: Iterable<RoundView>): number | null =>
  median([...rounds].flatMap((round) => roundSeconds(round) ?? []));

/** Return the seconds that each finished stage of the round took. */
export function secondsByStage(round: RoundView): Readonly<Record<Stage, number | null>> {
  // `summed_at` has the time at which each helper sent its sum of masks, in order. The last one unmasks the updates.
  const haveAllSummed = round.summed_at.size === round.has.helpers.length;
  const unmaskedAt = haveAllSummed ? [...round.summed_at.values()].at(-1) : undefined;
  const failedAt = round.failed ? round.ended_at : null;
  const hasHelpers = round.has.helpers.length > 0 && round.closed_at !== null;
  // A closed round can still fail while it waits for helpers. That moves `ended_at`, but not `closed_at`.
  const openSeconds = secondsBetween(round.planned_at, hasHelpers ? round.closed_at : round.ended_at);
  const computing = openSeconds === null ? 0 : computingSeconds(round);
  const hasTimes = computing > 0;
  return {
    labelling: secondsBetween(round.started_at, round.labelled_at),
    planning: secondsBetween(round.labelled_at ?? round.started_at, round.planned_at),
    waiting: hasTimes ? Math.max(0, openSeconds! - computing) : null,
    training: hasTimes ? computing : null,
    updates: hasTimes ? null : openSeconds,
    helpers: hasHelpers ? secondsBetween(round.closed_at, unmaskedAt ?? failedAt) : null,
    aggregation: secondsBetween(unmaskedAt ?? round.ended_at, round.published_at),
    evaluation: secondsBetween(round.published_at, round.evaluated_at),
  };
}

/** Return the seconds of an ended round in which at least one client predicted or trained. */
function computingSeconds({ tasks, planned_at, ended_at }: RoundView): number {
  const spans = [...tasks.values()]
    .filter(({ submitted_at }) => submitted_at !== null)
    .map((task) => ({
      from: computationStart(task)!,
      to: Math.min(Date.parse(task.submitted_at!), Date.parse(ended_at!)),
    }))
    .sort((a, b) => a.from - b.from);
  // Measure the union of the spans. `reached` is the time up to which they have been counted.
  let sum = 0;
  let reached = Date.parse(planned_at!);
  for (const { from, to } of spans) {
    sum += Math.max(0, to - Math.max(from, reached));
    reached = Math.max(reached, to);
  }
  return sum / 1000;
}

/**
 * Estimate when a client started to compute the task, in milliseconds since the epoch. Clients report only the duration,
 * so the estimate counts back from the update.
 */
export function computationStart(task: TaskView): number | null {
  if (task.submitted_at === null) return null;
  const computed = 1000 * (task.predict_s + task.train_s);
  return Math.max(Date.parse(task.assigned_at ?? task.submitted_at), Date.parse(task.submitted_at) - computed);
}

/** Estimate the seconds for which a task waited for a client, or return null before its update. */
export function secondsWaited(task: TaskView): number | null {
  const began = computationStart(task);
  return began === null ? null : (began - Date.parse(task.assigned_at ?? task.submitted_at!)) / 1000;
}
