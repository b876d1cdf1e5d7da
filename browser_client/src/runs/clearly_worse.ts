/**
 * Decides whether a model is worse than another one by more than chance explains.
 *
 * A model is clearly worse if it is outside the one-sided 95% confidence interval of the other one's score, which is
 * `STANDARD_ERRORS` wide. `ModelChoice` then withholds it from the web pages that embed the run's model. Mirrors
 * agents/core/views/clearly_worse.py.
 */
import { STANDARD_ERRORS } from '../schemas/generated/results';
import { isMoreBetter, shownCriterion } from './criterion';
import type { DataOf } from './entry';

/**
 * Return the criterion by which models are compared, normally the run's `best_by`. A model that estimates a number has
 * a mean absolute error, and is compared by its loss. Its R² is no share of the examples, as Wilson's interval
 * requires.
 */
export function decidingCriterion({ base, best_by }: DataOf<'fedbus.model.evaluated'>): string {
  return base.mean_absolute_error === null ? shownCriterion(best_by) : 'loss';
}

/** Return the lowest merit that is not clearly worse than `best`, which was measured on this many examples. */
export function lowestMerit(best: number, criterion: string, examples: number): number {
  // The merit is -Infinity if the score lacks the criterion. No model is worse than that.
  if (best === -Infinity) return best;
  // A criterion of which more is better, such as the accuracy, is treated as a share of the examples.
  if (isMoreBetter(criterion)) return wilsonLowerBound(best, examples);
  // Treat a loss as a mean of squared normal errors, which has this relative standard error. Its merit is negative, so
  // the factor above 1 lowers it.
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
