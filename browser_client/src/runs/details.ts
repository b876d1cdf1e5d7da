/**
 * Reads the details of an evaluation: the results by class of the base model and of the evaluated model. They are too
 * large for an event, so each `model.evaluated` refers to a stored object with them.
 */
import { parseJson } from '../schemas/checks';
import { type ClassScores, Details, UNEVEN_RATIO } from '../schemas/generated/results';
import { wordFor } from '../schemas/tokens';
import { sum } from './statistics';

/** The accuracy of a model on each class (`per_class`), and its confusion matrix with a row for each true class. */
type FullScores = Omit<ClassScores, 'confusion'> & { readonly confusion: readonly (readonly number[])[] };
export interface ClassResults extends Pick<Details, 'classes'> {
  readonly base: FullScores;
  readonly updated: FullScores;
  /** The same on the test split, without AUCs. It is missing with very many classes, and from earlier versions. */
  readonly split?: ClassResults;
}

/** Parse the object. Throws CheckError if it is malformed. */
export function parseDetails(body: string | Uint8Array): ClassResults {
  const details = parseJson(body, Details, 'details');
  const results = ({ base, updated }: Pick<Details, 'base' | 'updated'>): ClassResults => ({
    classes: details.classes,
    base: withAllRows(base),
    updated: withAllRows(updated),
  });
  if (details.report_counts === null) return results(details);
  return { ...results(details), split: results(details.report_counts) };
}

/** Expand a sparse confusion matrix, which lists its cells as true class, predicted class and count. */
function withAllRows({ per_class, confusion, auc }: ClassScores): FullScores {
  if (!('cells' in confusion)) return { per_class, confusion, auc };
  const { classes, cells } = confusion;
  const full = Array.from({ length: classes }, () => new Array<number>(classes).fill(0));
  for (const [truth, predicted, count] of cells as readonly (readonly [number, number, number])[]) {
    if (full[truth]?.[predicted] !== undefined) full[truth][predicted] = count;
  }
  return { per_class, confusion: full, auc };
}

/** Accuracy on a class's held-out examples, between 0 and 1, with the base model and with the latest model. */
export interface ClassChange {
  readonly index: number;
  readonly name: string;
  readonly examples: number;
  readonly base: number;
  readonly final: number;
}

/** Return the change of accuracy in percentage points. */
export const pointsGained = ({ base, final }: ClassChange): number => 100 * (final - base);

/** Return all classes that have held-out examples, in the model's order. */
export function changes({ classes, base, updated }: ClassResults): readonly ClassChange[] {
  return classes.flatMap((name, index) => {
    const before = base.per_class[index] ?? null;
    const after = updated.per_class[index] ?? null;
    const examples = sum(base.confusion[index] ?? []);
    if (before === null || after === null) return [];
    return [{ index, name: displayName(name), examples, base: before, final: after }];
  });
}

/** Return the `most` classes with the most examples, in the model's order. */
export function mostFrequent(classes: readonly ClassChange[], most: number): readonly ClassChange[] {
  if (classes.length <= most) return classes;
  const chosen = new Set([...classes].sort((a, b) => b.examples - a.examples || a.index - b.index).slice(0, most));
  return classes.filter((change) => chosen.has(change));
}

/**
 * Return a class's name for display. The classes of a language model are tokens, and an invisible one gets a word such
 * as "space". Of several comma-separated names, as in ImageNet, return the first.
 */
export function displayName(name: string): string {
  return wordFor(name) ?? (name.split(',')[0] || name);
}

/**
 * Return the most frequent class and its share of the examples. A model that always predicts this class has that
 * accuracy. Returns null for balanced classes, where the share is below `UNEVEN_RATIO` times the average.
 */
export function majorityBaseline(
  classes: readonly ClassChange[],
): { readonly name: string; readonly share: number } | null {
  const total = sum(classes.map(({ examples }) => examples));
  if (total === 0) return null;
  const majority = classes.reduce((largest, next) => (largest.examples >= next.examples ? largest : next));
  const share = majority.examples / total;
  return share < Math.min(1, UNEVEN_RATIO / classes.length) ? null : { name: majority.name, share };
}
