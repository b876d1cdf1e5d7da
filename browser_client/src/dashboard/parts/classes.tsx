/**
 * Results by class, of the base model and the latest model: accuracies and confusion matrix. Of many classes, only the
 * most frequent are shown.
 */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { bestRound, isOutdone, keptRounds, scoredRounds } from '../../runs/best';
import { leadingClasses, measuredClasses } from '../../runs/class_measures';
import { measureOf } from '../../runs/criterion';
import {
  changes,
  type ClassChange,
  type ClassResults,
  formatPoints,
  majorityBaseline,
  mostFrequent,
  pointsGained,
} from '../../runs/details';
import { FEW_CLASS_EXAMPLES } from '../../schemas/generated/results';
import { changeText, counted, percent } from '../format';
import { shownChange } from '../metric';
import type { OpenRun } from '../model';
import { ClassMeasures, MAX_CLASSES } from './class_measures';
import { Card, Choice, ExternalText } from './elements';
import { Table } from './tables';

/** With more classes than this, this card and the confusion matrix take the whole width instead of half of it. */
const MAX_HALF_WIDTH = 14;
const widthFor = (classes: number): string => (classes > MAX_HALF_WIDTH ? 'whole' : '');

/** The change of each class's accuracy, or the measures of a chosen round. Those come first where accuracy says little. */
export function Classes({ run, details }: { run: OpenRun; details: ClassResults }): JSX.Element {
  const { view } = run.playback;
  const [chosen, setChosen] = useState<'change' | 'measures' | null>(null);
  const [round, setRound] = useState<number | null>(null);
  const classes = measuredClasses(details, 'updated');
  const needsMeasures = measureOf(view.best_by) !== null || leadingClasses(classes, view).length > 0;
  const rounds = scoredRounds(view).map((each) => each.round);
  const shown = chosen ?? (needsMeasures || rounds.length < 2 ? 'measures' : 'change');
  const number = rounds.find((each) => each === round) ?? keptRounds(view).at(-1)?.round ?? 0;
  const best = view.has.visitors ? null : bestRound(view);
  const mark = best !== null && isOutdone(view, best) ? ', chosen' : ', best';
  return (
    <Card
      title={shown === 'change' ? 'Accuracy by class' : 'Measures by class'}
      id="classes"
      class={widthFor(classes.length)}
      aside={
        <div class="tools">
          {shown === 'measures' && (
            <select aria-label="Round" value={number} onChange={(event) => setRound(Number(event.currentTarget.value))}>
              {rounds.reverse().map((each) => (
                <option key={each} value={each}>
                  {`${each === 0 ? 'Base model' : `Round ${each}`}${each === best?.round ? mark : ''}`}
                </option>
              ))}
            </select>
          )}
          <Choice
            label="Table"
            options={{ change: 'Change', measures: 'Measures' }}
            chosen={shown}
            onChoose={setChosen}
          />
        </div>
      }
    >
      {shown === 'change' ? <Changes details={details} /> : <ClassMeasures run={run} round={number} />}
    </Card>
  );
}

/** Return true if a class has so few examples that percentages would mislead. */
const hasFew = (classes: readonly ClassChange[]): boolean =>
  classes.some(({ examples }) => examples < FEW_CLASS_EXAMPLES);

function Changes({ details }: { details: ClassResults }): JSX.Element {
  const all = changes(details);
  const better = all.filter((change) => pointsGained(change) > 0);
  const worse = all.filter((change) => pointsGained(change) < 0);
  const frequent = mostFrequent(all, MAX_CLASSES);
  const hasCounts = hasFew(frequent);
  const gain = (change: ClassChange): number =>
    hasCounts ? Math.round((change.final - change.base) * change.examples) : pointsGained(change);
  const shown =
    hasCounts && all.length > MAX_CLASSES
      ? [...better, ...worse]
          .sort((a, b) => Math.abs(gain(b)) - Math.abs(gain(a)) || b.examples - a.examples)
          .slice(0, MAX_CLASSES)
      : frequent;
  const baseline = majorityBaseline(all);
  return (
    <>
      <p class="lead">
        {better.length} of {all.length} classes <GotBetter worse={worse.length} />. The ring marks the base model, the
        dot the trained one.
        {baseline !== null &&
          ` For comparison: a model that always predicts "${baseline.name}" has an accuracy of ${percent(baseline.share, 1)}.`}
        {hasCounts && ' The numbers count the held-out examples that each model gets right.'}
        {shown.length < all.length &&
          ` The table shows ${hasCounts ? 'only the largest changes' : `the ${shown.length} most frequent classes`}.`}
      </p>
      <Table
        class="classes"
        isHeadUnseen
        head={[
          'Class',
          'Accuracy of the base model and the latest model',
          hasCounts ? 'Change' : 'Change in percentage points',
        ]}
      >
        {[...shown].sort((a, b) => gain(b) - gain(a)).map((change) => classRow(change, hasCounts))}
      </Table>
    </>
  );
}

function classRow({ index, name, examples, base, final }: ClassChange, hasCounts: boolean): JSX.Element {
  const detail = `${examples} held-out examples`;
  return (
    <AccuracyRow key={index} before={base} after={final} title={detail} examples={hasCounts ? examples : null}>
      <ExternalText>{name}</ExternalText>
    </AccuracyRow>
  );
}

/** End a sentence about how many classes or users improved. */
export const GotBetter = ({ worse }: { worse: number }): JSX.Element => (
  <>
    got <b data-tone="gain">better</b>, {worse > 0 ? counted(worse) : 'none'} got{' '}
    {worse > 0 ? <b data-tone="loss">worse</b> : 'worse'}
  </>
);

interface AccuracyRowProps {
  /** Accuracy as a fraction of 1. */
  before: number;
  after: number;
  /** Text that explains the name when the pointer is on it. */
  title: string;
  /** With this number of examples, the row has counts instead of percentages. */
  examples?: number | null;
  /** The name of the row. */
  children: ComponentChildren;
}

/** A row of a table with an accuracy before and after a run: a ring and a dot, and a line that connects them. */
export function AccuracyRow({ before, after, title, examples = null, children }: AccuracyRowProps): JSX.Element {
  const change = Math.round(
    examples === null ? 100 * shownChange({ text: percent }, before, after) : examples * (after - before),
  );
  const tone = after === before ? undefined : after > before ? 'gain' : 'loss';
  const [left, right] = [100 * Math.min(before, after), 100 * Math.max(before, after)];
  return (
    <tr>
      <th scope="row" title={title}>
        {children}
      </th>
      <td>
        <div class="change">
          <div class="dumbbell" data-tone={tone} aria-hidden="true">
            <i class="between" style={{ left: `${left}%`, width: `${right - left}%` }} />
            <i class="before" style={{ left: `${100 * before}%` }} />
            <i class="after" style={{ left: `${100 * after}%` }} />
          </div>
          <span>{changeText(before, after, examples)}</span>
        </div>
      </td>
      <td data-tone={tone}>{formatPoints(change)}</td>
    </tr>
  );
}

/** The column for all predicted classes that have no row. */
const OTHER_CLASSES = { index: -1, name: '(other)' };

/** The confusion matrix of the base model or the latest model. For a quantity, the classes are ranges of it. */
export function Confusion({ details, hasClasses }: { details: ClassResults; hasClasses: boolean }): JSX.Element {
  const [model, setModel] = useState<'base' | 'updated'>('updated');
  const shown = mostFrequent(changes(details), MAX_CLASSES);
  const hasCounts = hasFew(shown);
  const rows = details[model].confusion;
  const title = hasClasses ? 'Confusion matrix' : 'True and estimated values';
  const countOf = (truth: ClassChange, index: number): number =>
    index === OTHER_CLASSES.index
      ? shown.reduce((rest, column) => rest - countOf(truth, column.index), truth.examples)
      : (rows[truth.index]?.[index] ?? 0);
  const columns = shown.some((truth) => countOf(truth, OTHER_CLASSES.index) > 0) ? [...shown, OTHER_CLASSES] : shown;
  const cell = (truth: ClassChange, { index, name }: typeof OTHER_CLASSES): JSX.Element => {
    const count = countOf(truth, index);
    const share = count / Math.max(1, truth.examples);
    return (
      <td
        key={index}
        data-kind={index === truth.index ? 'right' : 'wrong'}
        style={{ '--share': share.toFixed(3) }}
        title={`${truth.name} predicted as ${name}: ${count} of ${truth.examples}`}
      >
        {hasCounts ? count || '' : share >= 0.005 ? Math.round(100 * share) : ''}
      </td>
    );
  };
  return (
    <Card
      title={title}
      id="confusion"
      class={widthFor(shown.length)}
      aside={
        <Choice
          label="Model"
          options={{ base: 'Base model', updated: 'Trained model' }}
          chosen={model}
          onChoose={setModel}
        />
      }
    >
      <p class="lead">
        {hasClasses
          ? 'Each row is a true class, each column a predicted class.'
          : 'Each row is a range of true values, each column a range of estimates.'}{' '}
        Numbers are {hasCounts ? 'counts' : 'percentages'} of the row's held-out examples.
      </p>
      <Table
        label={title}
        class="confusion"
        head={[{ text: null }, ...columns.map(({ name }) => ({ text: <span>{name}</span> }))]}
      >
        {shown.map((truth) => (
          <tr key={truth.index}>
            <th scope="row">{truth.name}</th>
            {columns.map((predicted) => cell(truth, predicted))}
          </tr>
        ))}
      </Table>
    </Card>
  );
}
