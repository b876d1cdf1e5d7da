/**
 * Precision, recall, F1 and AUC of each class, and which classes are rare. Mirrors
 * agents/core/learning/class_measures.py and agents/core/views/classes.py.
 */
import { RARE_SHARE, SHOWN_RARE_CLASSES } from '../schemas/generated/results';
import { traitsOf } from './contents';
import { type ClassMeasure, classOf, CLASS_MEASURE_KEYS } from './criterion';
import type { ClassResults } from './details';

/** Values from 0 to 1. Earlier versions recorded no AUC. */
export type Measures = Readonly<Record<ClassMeasure, number | null>>;

export interface MeasuredClass extends Measures {
  /** The name as the model has it. */
  readonly name: string;
  readonly index: number;
  readonly examples: number;
}

/** Keeps results, because each drawing needs them and a matrix can have a million cells. */
const known = new WeakMap<object, readonly MeasuredClass[]>();

/** Return the measures of the classes that have held-out examples, in the model's order. */
export function measuredClasses(details: ClassResults, model: 'base' | 'updated'): readonly MeasuredClass[] {
  const { confusion, auc } = details[model];
  const measure = (name: string, index: number): MeasuredClass[] => {
    const examples = sum(confusion[index] ?? []);
    if (examples === 0) return [];
    const [hits, guesses] = [confusion[index]![index] ?? 0, sum(confusion.map((row) => row[index] ?? 0))];
    const [precision, recall, f1] = [hits / Math.max(guesses, 1), hits / examples, (2 * hits) / (examples + guesses)];
    return [{ name, index, examples, precision, recall, f1, auc: auc[index] ?? null }];
  };
  if (!known.has(confusion)) known.set(confusion, details.classes.flatMap(measure));
  return known.get(confusion)!;
}

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Return the unweighted mean of each measure over the classes that have it. */
export function meansOf(classes: readonly Measures[]): Measures {
  const mean = (values: readonly number[]): number | null => (values.length > 0 ? sum(values) / values.length : null);
  return Object.fromEntries(
    CLASS_MEASURE_KEYS.map((key) => [key, mean(classes.flatMap((each) => each[key] ?? []))]),
  ) as Measures;
}

/** A model that always answers with the most frequent class. */
export interface Guess {
  readonly name: string;
  readonly classes: readonly MeasuredClass[];
  /** Its accuracy, and the mean of each measure over the classes. */
  readonly values: ReadonlyMap<string, number | null>;
}

/** Return the guess for these classes, or null if fewer than two have examples. */
export function guessOf(measured: readonly MeasuredClass[]): Guess | null {
  if (measured.length < 2) return null;
  const largest = measured.reduce((most, each) => (each.examples > most.examples ? each : most));
  const share = largest.examples / sum(measured.map(({ examples }) => examples));
  const always = { precision: share, recall: 1, f1: (2 * share) / (1 + share), auc: 0.5 };
  const never = { precision: 0, recall: 0, f1: 0, auc: 0.5 };
  const classes = measured.map((each) => ({ ...each, ...(each === largest ? always : never) }));
  return { name: largest.name, classes, values: new Map(Object.entries({ accuracy: share, ...meansOf(classes) })) };
}

/** Return the rare classes, the rarest first. */
export function rareClasses(classes: readonly MeasuredClass[]): MeasuredClass[] {
  const total = sum(classes.map(({ examples }) => examples));
  const rare = classes.filter(({ examples }) => examples * classes.length <= RARE_SHARE * total);
  return rare.sort((a, b) => a.examples - b.examples);
}

/** Return the classes that a summary begins with: that of `best_by`, then the rarest. Most next tokens are rare. */
export function leadingClasses(
  classes: readonly MeasuredClass[],
  { kind, best_by }: { readonly kind: string; readonly best_by: string },
): readonly MeasuredClass[] {
  const chosen = classes.filter(({ name }) => name !== '' && name === classOf(best_by));
  return [...new Set([...chosen, ...(traitsOf(kind).named_classes ? rareClasses(classes) : [])])].slice(
    0,
    SHOWN_RARE_CLASSES,
  );
}
