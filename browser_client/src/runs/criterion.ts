/**
 * Criteria for models, such as `accuracy`, `f1` or `recall:fraud`. A run's setting `best_by` is one. Mirrors
 * agents/core/schemas/criterion.py.
 */
import type { Score } from '../schemas/generated/events';
import { CLASS_MEASURES, DEFAULT_CRITERION } from '../schemas/generated/results';

export type ClassMeasure = keyof typeof CLASS_MEASURES;
export const MEASURES = Object.keys(CLASS_MEASURES) as readonly ClassMeasure[];

/** Return the measure that each class has, or null for accuracy and loss. */
export const measureOf = (criterion: string): ClassMeasure | null =>
  MEASURES.find((measure) => measure === criterion.split(':')[0]) ?? null;

/** Return the name of the class, or an empty text if all classes count. */
export const classOf = (criterion: string): string => criterion.split(':').slice(1).join(':');

/** Return a criterion's value in a score of a run. A score has the value for a class only if that is `best_by`. */
export function valueIn(score: Score | null | undefined, criterion: string, best_by: string): number | null {
  if (score === null || score === undefined) return null;
  if (classOf(criterion) !== '') return criterion === best_by ? score.of_class : null;
  return score[measureOf(criterion) ?? (criterion === 'loss' ? 'loss' : DEFAULT_CRITERION)];
}

/** Return a number that is higher for a better score. It is minus infinity for a score without the value. */
export function merit(score: Score, best_by: string): number {
  const value = valueIn(score, best_by, best_by);
  return value === null ? -Infinity : best_by === 'loss' ? -value : value;
}
