/** Computes the points of the dashboard's learning curves, for a whole run or for a single task. */
import { MAX_LOSSES } from '../schemas/generated/constants';
import type { ReportedMetrics } from '../schemas/generated/events';
import { onlyGuesses } from './contents';
import { valueIn } from './criterion';
import { ownAccuracyByRound, type RunView } from './run_view';
import { secondsBetween } from './timing';

/** What a curve's x values are: rounds, or seconds since the start of the first round. */
export type XAxis = 'round' | 'time';

/**
 * Return a point for the base model and each evaluated model. The base model is at 0. By time, a model is at the moment
 * of its publication, so that the curve does not depend on the speed of the evaluator.
 */
export function modelCurve(view: RunView, axis: XAxis, criterion: string): [number, number][] {
  return curveOf(view, axis, (round) =>
    valueIn(round === 0 ? view.base : view.rounds.get(round)?.score, criterion, view.best_by),
  );
}

/** Return a curve like that of `modelCurve`, but of the accuracy on the examples that the users train on. */
export function ownCurve(view: RunView, axis: XAxis): [number, number][] {
  const accuracy = ownAccuracyByRound(view);
  return curveOf(view, axis, (round) => accuracy.get(round) ?? null);
}

/** Return the [x, value] points of all rounds that have both. */
function curveOf(view: RunView, axis: XAxis, valueOf: (round: number) => number | null): [number, number][] {
  const rounds = [...view.rounds.values()].sort((a, b) => a.round - b.round);
  // If round 1 had to wait for the examples to be labelled, the clock starts after that.
  const start = rounds[0]?.labelled_at ?? rounds[0]?.started_at ?? null;
  const models = rounds.map(({ round, published_at }) => [round, secondsBetween(start, published_at)] as const);
  return [[0, 0] as const, ...models].flatMap(([round, seconds]) => {
    const x = axis === 'round' ? round : seconds;
    const value = onlyGuesses(view.has, round) ? null : valueOf(round);
    return x === null || value === null ? [] : [[x, value] as [number, number]];
  });
}

export interface LossCurve {
  /** What the x values count. */
  readonly unit: 'step' | 'progress in %';
  readonly points: readonly (readonly [number, number])[];
}

/**
 * Return the loss by step of one task. Of a long training, `losses` has only `MAX_LOSSES` evenly spread steps. A
 * client may leave it empty, and report only the `first` and `last` loss. In both cases, the number of steps is unknown,
 * so the x values are percentages.
 */
export function lossCurve(losses: ReportedMetrics['losses'], first: number | null, last: number | null): LossCurve {
  const isComplete = losses.length > 0 && losses.length < MAX_LOSSES;
  const reported = losses.length > 0 ? losses : [first, last];
  const position = (index: number): number => {
    if (isComplete) return index + 1;
    const perMille = Math.round((1_000 * index) / (reported.length - 1));
    return perMille / 10;
  };
  return {
    unit: isComplete ? 'step' : 'progress in %',
    points: reported.flatMap((loss, index) => (loss === null ? [] : [[position(index), loss] as const])),
  };
}
