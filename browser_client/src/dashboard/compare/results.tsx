/** The table that compares the results of runs: what their models score, and what that has cost. */
import type { ComponentChildren, JSX } from 'preact';
import { bestRound, isIndependent, reportedScore, resultOf } from '../../runs/best';
import { hasBestRound, onlyGuesses } from '../../runs/contents';
import { valueIn } from '../../runs/criterion';
import { duration, formatSeconds } from '../../runs/durations';
import { privacyText } from '../../runs/privacy';
import { baseScoreOf, countInResult, heldOutCount, shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { usualSeconds } from '../../runs/timing';
import { DEFAULT_KIND } from '../../schemas/generated/constants';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { byteSize, capital, counted, NONE, quantity } from '../format';
import { criteriaOf, judgedChange, metricBy, metricIn, metricOf, sharedName } from '../metric';
import { Card } from '../parts/elements';
import { roundsText } from '../run/progress_text';
import { wordingOf } from '../wording';
import { ByRun, type Compared, type ComparedRow } from './by_run';

export function Results({ names, runs }: Compared): JSX.Element {
  const views = runs.map(({ playback }) => playback.view);
  const status = { name: 'status', cells: views.map((view) => view.status) };
  let rows: ComparedRow[] = [status, ...scoreRows(views), ...costRows(views)];
  // A run with visitors may have no evaluations, so the rows that are empty for all runs are dropped.
  if (views[0]!.has.places) rows = rows.filter(({ cells }) => cells.some((cell) => cell !== NONE));
  return (
    <Card title="Results" id="results">
      <ByRun
        label="Results"
        first="Result"
        names={names}
        rows={rows.map(({ name, cells }) => ({ name: capital(name), cells }))}
      />
    </Card>
  );
}

/** Yield the rows with the scores of each run's result, the gain over the base model, and the best model. */
function* scoreRows(views: readonly RunView[]): Generator<ComparedRow> {
  const metricName = sharedName(views.map((view) => metricIn(view)));
  const scores = (criterion: string): string[] => views.map((view) => resultText(view, criterion));
  if (views.some(isMeasuredOnHalf)) yield { name: 'measured on', cells: views.map(examplesText) };
  yield { name: 'model', cells: views.map(modelName) };
  yield { name: metricName, cells: scores(DEFAULT_CRITERION).map(emphasised) };
  // Changes of different metrics have no common unit. That case is recognised only by the displayed name.
  const unit = metricName === 'score' ? 'change' : metricOf(views[0]!.kind).unitOfChange;
  yield { name: `${unit} vs. base model`, cells: views.map(gainText) };

  // The loss gets a row only if a run chooses by it.
  const further = criteriaOf(views).filter((criterion) => criterion !== DEFAULT_CRITERION);
  if (views.some(({ best_by }) => best_by === 'loss')) further.unshift('loss');
  for (const criterion of further) {
    // The row is shared by runs of any task type, so it takes the name that the default type has for the measure.
    yield { name: metricBy(criterion, DEFAULT_KIND).name, cells: scores(criterion) };
  }
  const hasOtherBest = (view: RunView): boolean =>
    hasBestRound(view.has) && bestRound(view)?.round !== shownModel(view)?.round;
  if (!views.some(hasOtherBest)) return;
  const isByAccuracy = views.every(({ best_by }) => best_by === DEFAULT_CRITERION);
  yield {
    name: isByAccuracy ? `best ${metricName}` : 'best model',
    cells: views.map((view) => bestText(view, !isByAccuracy)),
  };
}

/** Yield the rows with what the runs have spent: a budget of differential privacy, if any, traffic and time. */
function* costRows(views: readonly RunView[]): Generator<ComparedRow> {
  if (views.some(({ has }) => has.masks)) yield { name: 'privacy', cells: views.map(privacyText) };
  yield { name: 'rounds completed', cells: views.map(roundsText) };
  yield { name: 'users', cells: views.map(usersText) };
  yield { name: 'uploaded', cells: views.map(({ cost }) => byteSize(cost.total.bytes_up)) };
  yield { name: 'downloaded', cells: views.map(({ cost }) => byteSize(cost.total.bytes_down)) };
  yield { name: 'median round duration', cells: views.map(usualDurationText) };
  yield { name: 'total duration', cells: views.map(totalDurationText) };
}

const emphasised = (text: string): ComponentChildren => (text === NONE ? text : <b class="main-result">{text}</b>);

/** Return whether half of the held-out examples choose the round, so that only the other half gives the result. */
function isMeasuredOnHalf(view: RunView): boolean {
  const shown = shownModel(view);
  return shown !== undefined && isIndependent(view, shown);
}

const examplesText = (view: RunView): string => (isMeasuredOnHalf(view) ? 'the test split' : 'all test examples');

function resultText(view: RunView, criterion: string): string {
  const shown = shownModel(view);
  return metricBy(criterion, view.kind).text(valueIn(shown && resultOf(view, shown), criterion, view.best_by));
}

/** Format the change from the base model to the result. */
export function gainText(view: RunView): string {
  const shown = shownModel(view);
  if (shown === undefined) return NONE;
  const before = valueIn(baseScoreOf(view, shown), DEFAULT_CRITERION, view.best_by);
  const after = valueIn(resultOf(view, shown), DEFAULT_CRITERION, view.best_by);
  if (before === null || after === null) return NONE;
  const examples = countInResult(view, shown, heldOutCount(view, shown.round));
  return judgedChange(metricOf(view.kind), before, after, examples).text;
}

function modelName(view: RunView): string {
  const shown = shownModel(view);
  return shown === undefined ? NONE : wordingOf(view.has).bestModel(shown.round);
}

/** Format the best model's value, and name that model. Set `namesMetric` if the row's heading lacks the measure. */
export function bestText(view: RunView, namesMetric: boolean): string {
  const best = bestRound(view);
  if (best === null || onlyGuesses(view.has, best.round)) return NONE;
  const metric = metricBy(view.best_by, view.kind);
  const value = metric.text(valueIn(reportedScore(best), view.best_by, view.best_by));
  const text = `${value}, ${wordingOf(view.has).bestModel(best.round)}`;
  return namesMetric ? `${metric.name} ${text}` : text;
}

/** Count the users, or in a run with a website's visitors those who have sent an update (`totals`). */
const usersText = ({ users, visitors }: RunView): string =>
  visitors ? quantity(visitors.totals.size, 'visitors') : counted(users);

function usualDurationText(view: RunView): string {
  const usual = usualSeconds(view.rounds.values());
  return usual === null ? NONE : formatSeconds(usual);
}

function totalDurationText({ started_at, last_at }: RunView): string {
  if (started_at === null) return NONE;
  return duration((Date.parse(last_at!) - Date.parse(started_at)) / 1000);
}
