/** The card with the number of labels of each class, in a run with a labeller. */
import type { JSX } from 'preact';
import { type Baseline, baselineOf } from '../../runs/comparison';
import { type ClassResults, displayName } from '../../runs/details';
import { sum } from '../../runs/statistics';
import { counted, quantity, toDecimals } from '../format';
import type { OpenRun } from '../model';
import { Card, ExternalText } from '../parts/elements';
import { useRanked } from '../run_objects';

/** The card shows this many classes at first. */
const SHOWN_CLASSES = 40;

interface Row {
  readonly index: number;
  readonly name: string;
  readonly labels: number;
}

/** Return the baseline without training, if the run has one, once no further labels can come. */
export function useBaseline(run: OpenRun): Baseline | null {
  const { has, labelled, label_counts, users, finished_at } = run.playback.view;
  const ranked = useRanked(run, has.labeller && has.images && !has.untrained_base);
  const isLabelling = labelled.size < users && finished_at === null;
  if (ranked.length === 0 || labelled.size === 0 || isLabelling) return null;
  return baselineOf(ranked, label_counts);
}

export function LabelsByClass({ run, details }: { run: OpenRun; details: ClassResults }): JSX.Element | null {
  const { has, label_counts: counts } = run.playback.view;
  if (!has.labeller || !has.classes || counts.by_class.size === 0) return null;
  const rows = details.classes
    .map((name, index) => ({ index, name: displayName(name), labels: counts.by_class.get(index) ?? 0 }))
    // Most classes of a pretrained head have no label, but a new head needs labels for all.
    .filter(({ labels }) => labels > 0 || has.untrained_base)
    .sort((first, second) => second.labels - first.labels);
  const most = Math.max(1, rows[0]?.labels ?? 0);
  const further = rows.slice(SHOWN_CLASSES);
  return (
    <Card title="Labels by class" id="labels-by-class">
      <p class="lead">
        The users have {quantity(sum(rows.map(({ labels }) => labels)), 'labels')}. A person has given{' '}
        {counts.by_person > 0 ? counted(counts.by_person) : 'none'} of them.
        {counts.by_person > 0 &&
          counts.labeller_weight < 1 &&
          ` A person's label has the weight 1, and one of the labeller ${toDecimals(counts.labeller_weight, 2)}.`}
      </p>
      <Bars rows={rows.slice(0, SHOWN_CLASSES)} most={most} />
      {further.length > 0 && (
        <details>
          <summary>{counted(further.length)} more</summary>
          <Bars rows={further} most={most} />
        </details>
      )}
    </Card>
  );
}

function Bars({ rows, most }: { rows: readonly Row[]; most: number }): JSX.Element {
  return (
    <ul class="plain alternatives label-counts">
      {rows.map(({ index, name, labels }) => (
        <li key={index} style={{ '--length': `${(100 * labels) / most}%` }}>
          <ExternalText>{name}</ExternalText>
          <span>{counted(labels)}</span>
        </li>
      ))}
    </ul>
  );
}
