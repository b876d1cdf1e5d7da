/** Counts the labels of the users' examples. Mirrors `LabelsView` in fedbus/runs/views/run.py. */
import type { DataOf } from './entry';

export interface LabelCounts {
  /** It lacks the classes without any label. */
  readonly by_class: Map<number, number>;
  by_person: number;
  /** How much each of the labeller's labels counts beside one of a person. */
  labeller_weight: number;
}

export const noLabels = (): LabelCounts => ({ by_class: new Map(), by_person: 0, labeller_weight: 1 });

/** Add the labels of one user. */
export function countLabels(counts: LabelCounts, data: DataOf<'fedbus.images.labelled'>): void {
  counts.by_person += data.by_person;
  counts.labeller_weight = Math.min(counts.labeller_weight, data.labeller_weight);
  for (const label of data.labels) {
    if (label !== null) counts.by_class.set(label, (counts.by_class.get(label) ?? 0) + 1);
  }
}
