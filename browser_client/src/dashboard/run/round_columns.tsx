/** Chooses the columns for the table of a run's rounds, by what the run has measured. */
import type { JSX } from 'preact';
import { scoredRounds } from '../../runs/best';
import { hasEvaluations, onlyGuesses } from '../../runs/contents';
import { isNamed, valueIn } from '../../runs/criterion';
import { formatSeconds } from '../../runs/durations';
import { countedUpdates, isCounted, rejectedTasks, type RoundView } from '../../runs/round_view';
import { measuresOwn, ownAccuracyByRound, roundsNeeded, type RunView } from '../../runs/run_view';
import { roundSeconds } from '../../runs/timing';
import { capital, counted, NONE, quantity } from '../format';
import { errorText, furtherCriterion, metricBy, metricIn, metricOf, reportedCriteria, ownMetricIn } from '../metric';
import { epsilonText } from '../parts/privacy';
import type { ColumnHeading } from '../parts/tables';
import { contentsText, thingsOf } from '../run_texts';
import { wordingOf } from '../wording';

interface RoundColumn {
  readonly heading: ColumnHeading;
  readonly cell: (round: RoundView) => JSX.Element;
}

/** Return the columns from left to right. `shown` are the rounds on the current page of the table. */
export const roundColumns = (view: RunView, shown: readonly RoundView[]): RoundColumn[] => [
  ...scoreColumns(view),
  ...workColumns(view, shown),
];

/** Return false if users measure nothing, or in a single round only a head that can only guess. */
export const showsOwnAccuracy = (view: RunView): boolean =>
  measuresOwn(view) && !onlyGuesses(view.has, roundsNeeded(view) - 1);

const textColumn = (heading: ColumnHeading, textOf: (round: RoundView) => string): RoundColumn => ({
  heading,
  cell: (round) => <td>{textOf(round)}</td>,
});

/** Yield the columns that say how good a round's model is. */
function* scoreColumns(view: RunView): Generator<RoundColumn> {
  const { has, kind, best_by } = view;
  // Without held-out examples on the server, there are scores only once sites have scored the untrained model (`base`).
  const isScored = has.held_out || view.base !== null;
  const reported: readonly string[] = isScored ? reportedCriteria(view) : [];
  const columnOf = (criterion: string): RoundColumn => {
    const metric = metricBy(criterion, kind);
    const heading = isNamed(criterion) ? metric.name : capital(metric.name);
    return textColumn(heading, ({ score }) => metric.text(valueIn(score, criterion, best_by)));
  };

  // A further criterion, such as F1, comes first if it selects the best round, or if the accuracy hides failing
  // classes.
  const further = furtherCriterion(view, scoredRounds(view).at(-1)?.score);
  if (further !== null) yield columnOf(further);
  if (reported.includes('accuracy')) yield accuracyColumn(view);
  if (showsOwnAccuracy(view)) yield ownAccuracyColumn(view);
  // A run with visitors may have no evaluations at all.
  if (has.regression && hasEvaluations(has)) {
    const title = 'Mean absolute error on test examples, in the unit of the label';
    yield textColumn({ text: 'Mean error', title }, ({ score }) => errorText(score?.mean_absolute_error));
  }
  if (has.backdoor) {
    const title = 'Images with the patch that the model takes for the target class of the backdoor';
    yield textColumn({ text: 'Backdoor', title }, ({ score }) => metricOf(kind).text(score?.backdoor ?? null));
  }
  if (reported.includes('loss')) yield columnOf('loss');
  yield* reported.filter(isNamed).map(columnOf);
  if (view.pooled.size > 0 && !has.side_by_side) yield scoringSitesColumn(view);
}

/** Yield the columns that say what went into a round. */
function* workColumns(view: RunView, shown: readonly RoundView[]): Generator<RoundColumn> {
  const { has, visitors } = view;
  if (visitors !== null) {
    // A website's visitors report counts, such as their corrections. All rounds have the same kinds of counts, so
    // round 0 serves to get the labels.
    for (const [label] of visitors.counts(0)) {
      yield textColumn(capital(label), ({ round }) => {
        const countsByLabel = new Map(visitors.counts(round));
        return counted(countsByLabel.get(label)!);
      });
    }
  }
  if (has.rounds_on_request) yield textColumn('Sent by', sendersText);
  else yield textColumn('Updates', (round) => (round.users === 0 ? NONE : `${countedUpdates(round)} / ${round.users}`));
  if (shown.some((round) => rejectedTasks(round).length > 0)) yield { heading: 'Rejected', cell: rejectedCell };
  // Masked updates report no numbers of examples, a run with visitors has the counts above, and a fit only sums up
  // rows.
  if (has.rounds_on_request) {
    const title = 'All photos in the model, also those that were sent for earlier ones';
    yield textColumn({ text: 'Trained on', title }, ({ head }) => (head ? contentsText(head) : NONE));
  } else if (has.user_figures && !has.places && !has.coefficients) {
    const title = has.labels ? 'Examples that training processed, including augmented copies' : 'Examples of the sites';
    yield textColumn({ text: 'Trained on', title }, (round) => counted(round.trained_examples));
  }
  // ε is shown for protected runs whose clients take gradient steps, and not for those that send sums.
  if (has.masks && has.training_steps) {
    yield textColumn('ε so far', ({ privacy }) => (privacy ? epsilonText(privacy.epsilon) : NONE));
  }
  yield textColumn('Duration', (round) => durationText(view, round));
}

/** Most rounds with owners of photos have one sender. */
function sendersText({ tasks }: RoundView): string {
  const senders = [...tasks.values()].filter(isCounted);
  if (senders.length > 1) return quantity(senders.length, 'owners');
  return senders[0]?.user ?? NONE;
}

function accuracyColumn(view: RunView): RoundColumn {
  const metric = metricIn(view);
  const textOf = (round: RoundView): string => {
    // The head of a dropped round's row already says that it has failed.
    if (round.failed && !round.isDropped) return 'failed';
    return metric.text(valueIn(round.score, 'accuracy', view.best_by));
  };
  // The next column can have the accuracy on the users' own examples, so this heading names the held-out ones.
  if (!view.has.classes || !view.has.held_out) return textColumn(capital(metric.name), textOf);
  const things = thingsOf(view.kind);
  const text = (
    <>
      <span>Test</span> {things}
    </>
  );
  return textColumn({ text, title: `${capital(metric.name)} on test ${things}` }, textOf);
}

/** Return the column with the accuracy on the examples that the users train on. */
function ownAccuracyColumn(view: RunView): RoundColumn {
  const accuracies = ownAccuracyByRound(view);
  const things = thingsOf(view.kind);
  const heading = {
    text: `Own ${things}`,
    title: `${capital(ownMetricIn(view).name)} on the users' own ${things}. The next round measures it.`,
  };
  return textColumn(heading, ({ round }) => metricOf(view.kind).text(accuracies.get(round) ?? null));
}

function scoringSitesColumn(view: RunView): RoundColumn {
  return {
    heading: { text: 'Scored at', title: wordingOf(view.has).scoredAtHint },
    cell({ round }) {
      const sites = view.pooled.get(round);
      return <td title={sites?.join(', ')}>{sites ? quantity(sites.length, 'sites') : NONE}</td>;
    },
  };
}

function rejectedCell(round: RoundView): JSX.Element {
  const rejected = rejectedTasks(round).length;
  return <td data-tone={rejected > 0 ? 'loss' : undefined}>{rejected}</td>;
}

/** Format how long a round took, or say why it has no model. */
function durationText(view: RunView, round: RoundView): string {
  const seconds = roundSeconds(round);
  if (seconds !== null) return formatSeconds(seconds);
  if (round.failed) return NONE;
  if (view.finished_at !== null) return 'unfinished';
  return round.planned_at === null ? 'requested' : 'in progress';
}
