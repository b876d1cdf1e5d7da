/**
 * Measures each class of a classifier from its confusion matrix: precision, recall, F1, AUC, and whether it is rare.
 * Mirrors agents/core/learning/class_measures.py and fedbus/runs/views/classes.py.
 */
import { RARE_SHARE, SHOWN_RARE_CLASSES } from '../schemas/generated/results';
import { traitsOf } from './contents';
import { CLASS_MEASURE_KEYS, type ClassMeasure, classOf } from './criterion';
import type { ClassResults } from './details';
import { mean, sum } from './statistics';

/** Values from 0 to 1. Earlier versions recorded no AUC. */
export type Measures = Readonly<Record<ClassMeasure, number | null>>;

export interface MeasuredClass extends Measures {
  /** The name as the model has it. */
  readonly name: string;
  readonly index: number;
  readonly examples: number;
}

/** Keeps results, because each drawing needs them and a matrix can have a million cells. */
const measuredByMatrix = new WeakMap<object, readonly MeasuredClass[]>();

/**
 * Return the measures of the classes that have held-out examples, in the model's order. An evaluation has results for
 * the model from which the run started (`base`), and for that of its round (`updated`).
 */
export function measuredClasses(details: ClassResults, model: 'base' | 'updated'): readonly MeasuredClass[] {
  // A row of the matrix is a true class, and a column a predicted one.
  const { confusion, auc } = details[model];
  const measure = (name: string, index: number): MeasuredClass[] => {
    const examples = sum(confusion[index] ?? []);
    if (examples === 0) return [];
    const hits = confusion[index]![index] ?? 0;
    const predicted = sum(confusion.map((row) => row[index] ?? 0));
    const precision = hits / Math.max(predicted, 1);
    const recall = hits / examples;
    const f1 = (2 * hits) / (examples + predicted);
    return [{ name, index, examples, precision, recall, f1, auc: auc[index] ?? null }];
  };
  if (!measuredByMatrix.has(confusion)) measuredByMatrix.set(confusion, details.classes.flatMap(measure));
  return measuredByMatrix.get(confusion)!;
}

/** Return the unweighted mean of each measure over the classes that have it. */
export function meansOf(classes: readonly Measures[]): Measures {
  const means = CLASS_MEASURE_KEYS.map((key) => {
    const values = classes.flatMap((measures) => measures[key] ?? []);
    return [key, mean(values)];
  });
  return Object.fromEntries(means) as Measures;
}

/** A model that always predicts the most frequent class. */
export interface Guess {
  readonly name: string;
  readonly classes: readonly MeasuredClass[];
  /** Its accuracy, and the mean of each measure over the classes. */
  readonly values: ReadonlyMap<string, number | null>;
}

/** Return the guess for these classes, or null if fewer than two have examples. */
export function guessOf(measured: readonly MeasuredClass[]): Guess | null {
  if (measured.length < 2) return null;
  const largest = measured.reduce((most, candidate) => (candidate.examples > most.examples ? candidate : most));
  const share = largest.examples / sum(measured.map(({ examples }) => examples));
  // A constant prediction ranks no example above another, so each AUC is that of chance.
  const always = { precision: share, recall: 1, f1: (2 * share) / (1 + share), auc: 0.5 };
  const never = { precision: 0, recall: 0, f1: 0, auc: 0.5 };
  const classes = measured.map((candidate) => ({ ...candidate, ...(candidate === largest ? always : never) }));
  return { name: largest.name, classes, values: new Map(Object.entries({ accuracy: share, ...meansOf(classes) })) };
}

/** Return the classes that have at most `RARE_SHARE` of an average class's examples, the rarest first. */
export function rareClasses(classes: readonly MeasuredClass[]): MeasuredClass[] {
  const total = sum(classes.map(({ examples }) => examples));
  const rare = classes.filter(({ examples }) => examples * classes.length <= RARE_SHARE * total);
  return rare.sort((a, b) => a.examples - b.examples);
}

/**
 * Return the classes that a summary begins with. If the run selects its best model by one class, as with the `best_by`
 * of `recall:fraud`, that class is first. The rarest ones follow.
 */
export function leadingClasses(
  classes: readonly MeasuredClass[],
  { kind, best_by }: { readonly kind: string; readonly best_by: string },
): readonly MeasuredClass[] {
  const chosen = classes.filter(({ name }) => name !== '' && name === classOf(best_by));
  // The classes of a language model are tokens, and most of those are rare.
  const rare = traitsOf(kind).named_classes ? rareClasses(classes) : [];
  return [...new Set([...chosen, ...rare])].slice(0, SHOWN_RARE_CLASSES);
}
