/**
 * Reads the criteria by which models are compared. Mirrors agents/core/schemas/criterion.py.
 *
 * A `Score` has a field for each built-in measure, and keeps the named means in `metrics`. The prefix of a named mean
 * says whether less (`min:`) or more (`max:`) is better.
 */
import type { Score } from '../schemas/generated/events';
import { MEASURES } from '../schemas/generated/measures';
import { CLASS_MEASURES, DEFAULT_CRITERION } from '../schemas/generated/results';

export type ClassMeasure = keyof typeof CLASS_MEASURES;
export const CLASS_MEASURE_KEYS = Object.keys(CLASS_MEASURES) as readonly ClassMeasure[];

export const MEASURE_KEYS = Object.keys(MEASURES) as readonly (keyof typeof MEASURES)[];

/** Return the key of a criterion's measure. An unknown measure counts as the accuracy. */
export const keyOf = (criterion: string): keyof typeof MEASURES =>
  MEASURE_KEYS.find((key) => key === criterion.split(':')[0]) ?? DEFAULT_CRITERION;

/** Return true if only classifiers have the criterion. Other models have an accuracy or R², and a loss. */
export const needsClasses = (criterion: string): boolean => MEASURES[keyOf(criterion)].needs === 'classes';

/** Return a criterion's measure if it is computed for each class, like the recall, or else null. */
export const measureOf = (criterion: string): ClassMeasure | null =>
  CLASS_MEASURE_KEYS.find((measure) => measure === criterion.split(':')[0]) ?? null;

/** Return the name after the colon, which is that of a class or of a named mean. It is empty if all classes count. */
export const classOf = (criterion: string): string => criterion.split(':').slice(1).join(':');

/** The prefix of a named mean for which it is unknown whether more is better. Only displays use it, never `best_by`. */
const UNDIRECTED_PREFIX = 'metrics:';
/** Return true if the criterion names a mean that the users' own code returns, such as `min:rmse`. */
export const isNamed = (criterion: string): boolean => /^(metrics|max|min):/.test(criterion);

/** Return whether a higher value is better, or null if that is unknown. */
export function isMoreBetter(criterion: string): boolean | null {
  if (criterion.startsWith(UNDIRECTED_PREFIX)) return null;
  if (isNamed(criterion)) return criterion.startsWith('max:');
  return MEASURES[keyOf(criterion)].is_more_better;
}

/**
 * Return the criteria for which a score has a value: accuracy, loss and named means, in this order. A mean that
 * `best_by` names keeps its `min:` or `max:`.
 */
export function criteriaIn(score: Score, best_by: string = DEFAULT_CRITERION): string[] {
  const builtIn = ['accuracy', 'loss'].filter((key) => valueIn(score, key, key) !== null);
  const names = Object.keys(score.metrics).filter((name) => name !== 'loss');
  const isChosen = (name: string): boolean => isNamed(best_by) && classOf(best_by) === name;
  return [...builtIn, ...names.map((name) => (isChosen(name) ? best_by : UNDIRECTED_PREFIX + name))];
}

/**
 * Return a criterion's value in a score, or null if it has none. A score has only one value for a single class,
 * `of_class`, which belongs to the run's `best_by`.
 */
export function valueIn(score: Score | null | undefined, criterion: string, best_by: string): number | null {
  if (score === null || score === undefined) return null;
  if (isNamed(criterion))
    return namedValue(score, classOf(criterion)) ?? namedValue(score, usualName(classOf(criterion)));
  if (classOf(criterion) !== '') return criterion === best_by ? score.of_class : null;
  // The field `loss` cannot be negative, so a negative loss of the users' own code is stored among the named means.
  return criterion === 'loss' ? namedValue(score, 'loss') : declaredValue(score, keyOf(criterion));
}

/** Return the value of a built-in measure. The field `accuracy` cannot be negative, so a negative R² has its own. */
const declaredValue = (score: Score, key: keyof typeof MEASURES): number | null =>
  key === 'accuracy' ? (score.negative_r2 ?? score.accuracy) : score[key];

/**
 * Look a name up among the named means, and then among the fields. A metric of the users' own code is stored in a field
 * if it has the name of a built-in measure and a value in its range.
 */
function namedValue(score: Score, name: string): number | null {
  if (Object.hasOwn(score.metrics, name)) return score.metrics[name]!;
  const key = MEASURE_KEYS.find((measure) => measure === name);
  return key === undefined ? null : declaredValue(score, key);
}

/** Return the name under which a metric of a Flower app is stored, such as `accuracy` for `eval_acc`. */
function usualName(name: string): string {
  const measure = name.toLowerCase().replace(/^(eval|test|val|valid|validation)[-_ ]/, '');
  if (/^(acc|accuracy)$/.test(measure)) return 'accuracy';
  return /^(log_?)?loss$/.test(measure) ? 'loss' : name;
}

/** The value of `best_by` that stands for the accuracy in all displays, while `autoMerit` compares the rounds. */
export const AUTO = 'auto';

/** Return the criterion that displays use for a value of `best_by`. */
export const shownCriterion = (best_by: string): string => (best_by === AUTO ? DEFAULT_CRITERION : best_by);

/** Return the AUC minus the loss. */
export const autoMerit = (score: Score): number => (score.auc ?? 0) + merit(score, 'loss');

/** Return a number that is higher for a better score. It is minus infinity for a score without the value. */
export function merit(score: Score, best_by: string): number {
  const value = valueIn(score, best_by, best_by);
  if (value === null) return -Infinity;
  return isMoreBetter(best_by) ? value : -value;
}
