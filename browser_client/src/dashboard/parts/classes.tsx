/** The card that shows for each class how the run's result compares with the base model. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { bestRound, isOutdone, scoredRounds } from '../../runs/best';
import { NO_CLEAR_CHANGE, verdictOn } from '../../runs/chance';
import { leadingClasses, measuredClasses } from '../../runs/class_measures';
import { hasBestRound, onlyGuesses } from '../../runs/contents';
import { measureOf } from '../../runs/criterion';
import {
  changes,
  type ClassChange,
  type ClassResults,
  majorityBaseline,
  mostFrequent,
  pointsGained,
} from '../../runs/details';
import { chosenModel, hasChoice, shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { FEW_CLASS_EXAMPLES } from '../../schemas/generated/results';
import { capital, percent } from '../format';
import { metricIn } from '../metric';
import type { OpenRun } from '../model';
import { AccuracyRow } from './accuracy_change';
import { ClassMeasures, MAX_CLASSES } from './class_measures';
import { Card, Choice, ExternalText } from './elements';
import { Table } from './tables';

/** With more classes than this, this card and the confusion matrix take the whole width instead of half of it. */
const MAX_HALF_WIDTH = 14;
export const widthFor = (classes: number): string => (classes > MAX_HALF_WIDTH ? 'whole' : '');

/**
 * Show one of two tables: the change of each class's accuracy, or a chosen round's measures by class, such as recall.
 */
export function Classes({ run, details }: { run: OpenRun; details: ClassResults }): JSX.Element {
  const { view } = run.playback;
  const [chosen, setChosen] = useState<'change' | 'measures' | null>(null);
  const [round, setRound] = useState<number | null>(null);
  const classes = measuredClasses(details, 'updated');
  // Begin with the measures where accuracy says little: if the run selects its best model by such a measure
  // (`best_by`), or if it has leading classes, which are rare or named in that criterion.
  const needsMeasures = measureOf(view.best_by) !== null || leadingClasses(classes, view).length > 0;
  const rounds = scoredRounds(view)
    .map((scored) => scored.round)
    .filter((number) => !onlyGuesses(view.has, number));
  // A change needs two scores, of which the base model's is the first.
  const hasChange = rounds.length >= 2 && !view.has.untrained_base;
  const byDefault = needsMeasures || !hasChange ? 'measures' : 'change';
  const shown = chosen ?? byDefault;
  const roundOfPage = shownModel(view)?.round ?? 0;
  const shownRound = round !== null && rounds.includes(round) ? round : roundOfPage;
  const best = hasBestRound(view.has) ? bestRound(view) : null;
  const result = chosenModel(view);
  const optionText = (option: number): string => {
    const name = option === 0 ? 'Base model' : `Round ${option}`;
    if (!hasChoice(view)) return name;
    if (result !== null) return option === result.round ? `${name}, chosen` : name;
    if (option !== best?.round) return name;
    // Half of the held-out examples select the round. If another one outdoes it on all of them, "best" would be wrong.
    return isOutdone(view, best) ? `${name}, chosen` : `${name}, best`;
  };
  return (
    <Card
      title={shown === 'change' ? `${capital(metricIn(view).name)} by class` : 'Measures by class'}
      id="classes"
      class={widthFor(classes.length)}
      aside={
        <div class="tools">
          {shown === 'measures' && (
            <select
              aria-label="Round"
              value={shownRound}
              onChange={(event) => setRound(Number(event.currentTarget.value))}
            >
              {rounds.reverse().map((option) => (
                <option key={option} value={option}>
                  {optionText(option)}
                </option>
              ))}
            </select>
          )}
          {!view.has.untrained_base && (
            <Choice
              label="Table"
              options={{ change: 'Change', measures: 'Measures' }}
              chosen={shown}
              onChoose={setChosen}
            />
          )}
        </div>
      }
    >
      {shown === 'change' ? <Changes view={view} details={details} /> : <ClassMeasures run={run} round={shownRound} />}
    </Card>
  );
}

/** Return true if a class has so few examples that percentages would mislead. */
export const hasFewExamples = (classes: readonly ClassChange[]): boolean =>
  classes.some(({ examples }) => examples < FEW_CLASS_EXAMPLES);

/**
 * Show the accuracy of each class before and after. If classes have few examples, the table counts right predictions
 * instead (`hasCounts`). Of too many classes, it then shows the most changed ones, and otherwise the most frequent.
 */
function Changes({ view, details }: { view: RunView; details: ClassResults }): JSX.Element {
  const all = changes(details);
  const frequent = mostFrequent(all, MAX_CLASSES);
  const hasCounts = hasFewExamples(frequent);
  const gain = (change: ClassChange): number =>
    hasCounts ? Math.round((change.final - change.base) * change.examples) : pointsGained(change);
  let shown = frequent;
  if (hasCounts && all.length > MAX_CLASSES) {
    const changed = all.filter((change) => pointsGained(change) !== 0);
    changed.sort((a, b) => Math.abs(gain(b)) - Math.abs(gain(a)) || b.examples - a.examples);
    shown = changed.slice(0, MAX_CLASSES);
  }
  const measure = metricIn(view).name;
  const counted =
    view.has.labeller && !view.has.true_classes
      ? 'on which each model agrees with the label'
      : 'that each model gets right';
  const baseline = majorityBaseline(all);
  return (
    <>
      <p class="lead">
        <ClassCounts classes={all} /> The ring marks the base model, the dot the trained one.
        {baseline !== null &&
          ` For comparison: a model that always predicts "${baseline.name}" has an ${measure} of ${percent(baseline.share, 1)}.`}
        {hasCounts && ` The numbers count the test examples ${counted}.`}
        {shown.length < all.length &&
          ` The table shows ${hasCounts ? 'only the largest changes' : `the ${shown.length} most frequent classes`}.`}
      </p>
      <Table
        class="classes"
        isHeadUnseen
        head={[
          'Class',
          `${capital(measure)} of the base model and the trained model`,
          hasCounts ? 'Change' : 'Change in percentage points',
        ]}
      >
        {[...shown].sort((a, b) => gain(b) - gain(a)).map((change) => classRow(change, hasCounts))}
      </Table>
    </>
  );
}

/** Count the classes with a clear gain or loss, and explain the grey rows of the others. */
function ClassCounts({ classes }: { classes: readonly ClassChange[] }): JSX.Element {
  const verdicts = classes.map(({ base, final, examples }) => verdictOn('share', base, final, examples));
  const better = verdicts.filter((verdict) => verdict === 'gain').length;
  const worse = verdicts.filter((verdict) => verdict === 'loss').length;
  if (better + worse === 0) return <>There is {NO_CLEAR_CHANGE} in any single class.</>;
  return (
    <>
      {better} of {classes.length} classes got clearly {better > 0 ? <b data-tone="gain">better</b> : 'better'},{' '}
      {worse || 'none'} got clearly {worse > 0 ? <b data-tone="loss">worse</b> : 'worse'}.
      {better + worse < classes.length && ` Grey means ${NO_CLEAR_CHANGE}.`}
    </>
  );
}

function classRow({ index, name, examples, base, final }: ClassChange, hasCounts: boolean): JSX.Element {
  const detail = `${examples} test examples`;
  return (
    <AccuracyRow
      key={index}
      before={base}
      after={final}
      title={detail}
      evidence={examples}
      examples={hasCounts ? examples : null}
    >
      <ExternalText>{name}</ExternalText>
    </AccuracyRow>
  );
}
