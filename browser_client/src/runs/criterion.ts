/**
 * Criteria for models, such as `accuracy`, `f1` or `recall:fraud`. A run's setting `best_by` is one. Mirrors
 * agents/core/schemas/criterion.py.
 */
import type { Score } from '../schemas/generated/events';
import { MEASURES } from '../schemas/generated/measures';
import { CLASS_MEASURES, DEFAULT_CRITERION } from '../schemas/generated/results';

export type ClassMeasure = keyof typeof CLASS_MEASURES;
export const CLASS_MEASURE_KEYS = Object.keys(CLASS_MEASURES) as readonly ClassMeasure[];

export const MEASURE_KEYS = Object.keys(MEASURES) as readonly (keyof typeof MEASURES)[];

/** Return the key of a criterion's measure. One of a later version counts as the accuracy. */
export const keyOf = (criterion: string): keyof typeof MEASURES =>
  MEASURE_KEYS.find((key) => key === criterion.split(':')[0]) ?? DEFAULT_CRITERION;

/** Return true if only classifiers have the criterion. Other models have an accuracy or R², and a loss. */
export const needsClasses = (criterion: string): boolean => MEASURES[keyOf(criterion)].needs === 'classes';

/** Return a criterion's measure if each class has one, or else null. */
export const measureOf = (criterion: string): ClassMeasure | null =>
  CLASS_MEASURE_KEYS.find((measure) => measure === criterion.split(':')[0]) ?? null;

/** Return the name of the class, or an empty text if all classes count. */
export const classOf = (criterion: string): string => criterion.split(':').slice(1).join(':');

/** Begins the criterion of a mean that the users' own code has named. Only displays use such a criterion. */
const NAMED = 'metrics:';
export const isNamed = (criterion: string): boolean => criterion.startsWith(NAMED);

/** Return those of accuracy, loss and named means that a score has, in this order. */
export const criteriaIn = (score: Score): string[] => [
  ...(['accuracy', 'loss'] as const).filter((key) => score[key] !== null),
  ...Object.keys(score.metrics).map((name) => NAMED + name),
];

/** Return a criterion's value in a score of a run. A score has the value for a class only if that is `best_by`. */
export function valueIn(score: Score | null | undefined, criterion: string, best_by: string): number | null {
  if (score === null || score === undefined) return null;
  if (isNamed(criterion)) return new Map(Object.entries(score.metrics)).get(classOf(criterion)) ?? null;
  if (classOf(criterion) !== '') return criterion === best_by ? score.of_class : null;
  return score[keyOf(criterion)];
}

/** Return a number that is higher for a better score. It is minus infinity for a score without the value. */
export function merit(score: Score, best_by: string): number {
  const value = valueIn(score, best_by, best_by);
  return value === null ? -Infinity : MEASURES[keyOf(best_by)].is_more_better ? value : -value;
}
