/**
 * Decides whether a model is worse than another one by more than chance explains.
 *
 * A model is clearly worse if it is outside the one-sided 95% confidence interval of the other one's score.
 * `ModelChoice` then keeps it from web pages. A merit is a criterion's value, negated if less is better. Mirrors
 * agents/core/rounds/clearly_worse.py.
 */
import { STANDARD_ERRORS } from '../schemas/generated/results';
import { isMoreBetter } from './criterion';
import type { DataOf } from './entry';

/** Return the run's criterion. For a quantity, return the loss, because R² is not a share of the examples. */
export function decidingCriterion({ base, best_by }: DataOf<'fedbus.model.evaluated'>): string {
  return base.mean_absolute_error === null ? best_by : 'loss';
}

/** Return the lowest merit that is not clearly worse than `best`. */
export function lowestMerit(best: number, criterion: string, examples: number): number {
  if (best === -Infinity) return best;
  if (isMoreBetter(criterion)) return wilsonLowerBound(best, examples);
  // This is the relative standard error of a mean of squared normal errors. The merit of a loss is negative.
  const relativeError = Math.sqrt(2 / examples);
  return best * (1 + STANDARD_ERRORS * relativeError);
}

/** Return the lower end of the score interval of Wilson (1927), which also holds for few examples and near 100%. */
function wilsonLowerBound(share: number, examples: number): number {
  const weight = STANDARD_ERRORS ** 2 / examples;
  const centre = share + weight / 2;
  const radius = Math.sqrt(weight * share * (1 - share) + weight ** 2 / 4);
  return (centre - radius) / (1 + weight);
}
