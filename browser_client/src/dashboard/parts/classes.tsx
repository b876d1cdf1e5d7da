/** Accuracy by class: a ring marks the base model, a dot the latest model, and a line connects them. */
import type { JSX } from 'preact';
import {
  changes,
  type ClassChange,
  type ClassResults,
  majorityBaseline,
  mostFrequent,
  pointsGained,
} from '../../runs/details';
import { percent } from '../format';
import { AccuracyRow } from './accuracy_row';
import { Card, ExternalText } from './small';

/** Maximum number of classes in a table or confusion matrix. More would make it too long. */
export const MAX_CLASSES = 24;
/** With more classes than this, this card and the confusion matrix take the whole width instead of half of it. */
const MAX_HALF_WIDTH = 14;
export const widthFor = (classes: number): string => (classes > MAX_HALF_WIDTH ? 'whole' : '');

export function Classes({ details }: { details: ClassResults }): JSX.Element {
  const all = changes(details);
  const shown = mostFrequent(all, MAX_CLASSES);
  const better = all.filter((change) => pointsGained(change) > 0);
  const worse = all.filter((change) => pointsGained(change) < 0);
  const baseline = majorityBaseline(all);
  return (
    <Card title="Accuracy by class" id="classes" class={widthFor(shown.length)}>
      <p class="lead">
        {better.length} of {all.length} classes got <b data-tone="gain">better</b>,{' '}
        {worse.length > 0 ? (
          <>
            {worse.length} got <b data-tone="loss">worse</b>
          </>
        ) : (
          'none got worse'
        )}
        . The ring marks the base model, the dot the latest model.
        {baseline !== null &&
          ` For comparison: a model that always predicts "${baseline.name}" has an accuracy of ${percent(baseline.share, 1)}.`}
        {shown.length < all.length && ` The table shows the ${shown.length} most frequent classes.`}
      </p>
      <table class="classes">
        <thead class="unseen">
          <tr>
            <th scope="col">Class</th>
            <th scope="col">Accuracy of the base model and the latest model</th>
            <th scope="col">Change in percentage points</th>
          </tr>
        </thead>
        <tbody>
          {[...shown]
            .sort((a, b) => pointsGained(b) - pointsGained(a))
            .map((change) => (
              <ClassRow key={change.index} change={change} />
            ))}
        </tbody>
      </table>
    </Card>
  );
}

function ClassRow({ change }: { change: ClassChange }): JSX.Element {
  const { name, examples, base, final } = change;
  const detail = `${examples} held-out examples`;
  return (
    <AccuracyRow before={base} after={final} title={detail} detail={` of ${detail}`}>
      <ExternalText>{name}</ExternalText>
    </AccuracyRow>
  );
}
