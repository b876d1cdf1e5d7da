/** Decides whether a model is worse by more than chance explains. Mirrors agents/core/rounds/clearly_worse.py. */
import { STANDARD_ERRORS } from '../schemas/generated/results';
import { isMoreBetter } from './criterion';
import type { DataOf } from './entry';

/** Return the run's criterion, or the loss for a quantity. */
export function decidingCriterion({ base, best_by }: DataOf<'fedbus.model.evaluated'>): string {
  return base.mean_absolute_error === null ? best_by : 'loss';
}

/** Return the lowest merit that is not clearly worse than `best`. */
export function lowestMerit(best: number, criterion: string, examples: number): number {
  if (best === -Infinity) return best;
  if (isMoreBetter(criterion)) return wilsonLowerBound(best, examples);
  const relativeError = Math.sqrt(2 / examples);
  return best * (1 + STANDARD_ERRORS * relativeError);
}

function wilsonLowerBound(share: number, examples: number): number {
  const weight = STANDARD_ERRORS ** 2 / examples;
  const centre = share + weight / 2;
  const radius = Math.sqrt(weight * share * (1 - share) + weight ** 2 / 4);
  return (centre - radius) / (1 + weight);
}
