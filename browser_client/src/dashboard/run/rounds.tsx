/** The table of a run's rounds. */
import type { JSX } from 'preact';
import { bestRound, isOutdone, type ScoredRound, scoredRounds } from '../../runs/best';
import { hasEvaluations } from '../../runs/contents';
import { isNamed, valueIn } from '../../runs/criterion';
import { formatSeconds } from '../../runs/durations';
import { countedUpdates, rejectedTasks, type RoundView } from '../../runs/round_view';
import { measuresOwn, ownAccuracyByRound, roundsNeeded, type RunView } from '../../runs/run_view';
import { roundSeconds } from '../../runs/timing';
import { useRunName } from '../context';
import { capital, counted, NONE, quantity, roundName, roundRange, toDecimals } from '../format';
import { errorText, furtherCriterion, metricBy, metricOf, reportedCriteria, thingsOf } from '../metric';
import type { OpenRun } from '../model';
import { Card, Chip, Link } from '../parts/elements';
import { epsilonText } from '../parts/privacy';
import { Table, usePage } from '../parts/tables';
import { useCommands } from './command';
import { Answer, RoundMarks, RoundUndo } from './undo';

/** Number of rounds on a page of their table. A keyboard has to pass the link of each. */
const ROUNDS_PER_PAGE = 10;

export function Rounds({ run }: { run: OpenRun }): JSX.Element | null {
  const { view } = run.playback;
  const commands = useCommands(run);
  const name = useRunName();
  // The next round can have been requested when a run completes early.
  const rounds = [...view.rounds.values()]
    .filter(({ round }) => round <= roundsNeeded(view))
    .sort((a, b) => b.round - a.round);
  const [shown, pager] = usePage(rounds, ROUNDS_PER_PAGE, (newest, oldest) =>
    roundRange({ first: oldest.round, last: newest.round }),
  );
  if (rounds.length === 0) return null;
  const best = view.has.fit || view.has.visitors ? null : bestRound(view);
  const isChosen = best !== null && isOutdone(view, best);
  const hasRejections = shown.some((round) => rejectedTasks(round).length > 0);
  const mayUndo = view.has.visitors && commands.isAllowed;
  const metric = metricOf(view.kind);
  const own = ownAccuracyByRound(view);
  const things = thingsOf(view.kind);
  const { has, visitors } = view;
  const hasError = has.quantity && hasEvaluations(has);
  const further = furtherCriterion(view, scoredRounds(view).at(-1)?.score);
  const reported = has.held_out || view.base !== null ? reportedCriteria(view) : ([] as string[]);
  const named = reported.filter(isNamed);
  const hasExamples = has.user_figures && !visitors && !has.fit;
  const hasEpsilon = has.budget && !has.sums;
  const head = [
    'Round',
    further !== null && capital(metricBy(further, view.kind).name),
    reported.includes('accuracy') &&
      (has.classes && has.held_out
        ? {
            text: (
              <>
                <span>Held-out</span> {things}
              </>
            ),
            title: `Accuracy on held-out ${things}`,
          }
        : capital(metric.name)),
    measuresOwn(view) && {
      text: `Own ${things}`,
      title: `Accuracy on the users' own ${things}. The next round measures it.`,
    },
    hasError && { text: 'Mean error', title: 'Mean absolute error on held-out examples, in the unit of the label' },
    has.backdoor && {
      text: 'Backdoor',
      title: 'Images with the patch that the model takes for the target class of the backdoor',
    },
    reported.includes('loss') && 'Loss',
    ...named.map((each) => metricBy(each, view.kind).name),
    view.pooled.size > 0 && {
      text: 'Scored at',
      title: has.fit
        ? 'Sites in the pooled score'
        : 'Only rounds with the same sites as the newest one compete for the best',
    },
    ...(visitors?.counts(0) ?? []).map(([label]) => capital(label)),
    'Updates',
    hasRejections && 'Rejected',
    hasExamples && {
      text: 'Trained on',
      title: has.labels ? 'Examples that training processed, including augmented copies' : 'Examples of the sites',
    },
    hasEpsilon && 'ε so far',
    'Duration',
    mayUndo && { text: null, class: 'undo' },
  ];
  const row = (round: RoundView): JSX.Element => {
    const seconds = roundSeconds(round);
    const rejected = rejectedTasks(round).length;
    const pooled = view.pooled.get(round.round);
    return (
      <tr key={round.round}>
        <th scope="row">
          <Link to={{ view: 'round', run: name, round: round.round }}>Round {round.round}</Link>{' '}
          {round.isDropped && <Chip kind="unfinished">dropped</Chip>}
          {visitors && <RoundMarks view={view} round={round} />}
          {round.round === best?.round && <Chip kind="best">{isChosen ? 'chosen' : 'best'}</Chip>}
        </th>
        {further !== null && <td>{metricBy(further, view.kind).text(valueIn(round.score, further, view.best_by))}</td>}
        {reported.includes('accuracy') && (
          <td>{round.failed && !round.isDropped ? 'failed' : metric.text(round.score?.accuracy ?? null)}</td>
        )}
        {measuresOwn(view) && <td>{metric.text(own.get(round.round) ?? null)}</td>}
        {hasError && <td>{errorText(round.score?.mean_absolute_error)}</td>}
        {has.backdoor && <td>{metric.text(round.score?.backdoor ?? null)}</td>}
        {reported.includes('loss') && <td>{toDecimals(valueIn(round.score, 'loss', view.best_by), 3)}</td>}
        {named.map((each) => (
          <td key={each}>{toDecimals(valueIn(round.score, each, view.best_by), 3)}</td>
        ))}
        {view.pooled.size > 0 && <td title={pooled?.join(', ')}>{pooled ? quantity(pooled.length, 'sites') : NONE}</td>}
        {visitors?.counts(round.round).map(([label, count]) => (
          <td key={label}>{counted(count)}</td>
        ))}
        <td>{round.users === 0 ? NONE : `${countedUpdates(round)} / ${round.users}`}</td>
        {hasRejections && <td data-tone={rejected > 0 ? 'loss' : undefined}>{rejected}</td>}
        {hasExamples && <td>{counted(round.trained_images)}</td>}
        {hasEpsilon && <td>{round.privacy ? epsilonText(round.privacy.epsilon) : NONE}</td>}
        <td>{seconds === null ? whyNoDuration(view, round) : formatSeconds(seconds)}</td>
        {mayUndo && (
          <td class="undo">
            <RoundUndo view={view} round={round} commands={commands} />
          </td>
        )}
      </tr>
    );
  };
  return (
    <Card title="Rounds" id="rounds" aside={pager}>
      <Answer commands={commands} />
      <Table label="Rounds" class="rounds" head={head}>
        {shown.map(row)}
      </Table>
      {isChosen && <ChoiceNote view={view} chosen={best} />}
      {own.size > 0 && (
        <p class="lead">
          Users measure a model on their own {things} in the next round, so the newest model has no such figure.
        </p>
      )}
    </Card>
  );
}

/** Explain why the chosen round is not the one with the best figure in the table. */
function ChoiceNote({ view, chosen }: { view: RunView; chosen: ScoredRound }): JSX.Element {
  const metric = metricBy(view.best_by, view.kind);
  const { selection, report } = chosen.halves!;
  const [chosenAt, checkedAt] = [selection, report].map((half) =>
    metric.text(valueIn(half, view.best_by, view.best_by)),
  );
  return (
    <p class="lead" id="choice">
      {capital(roundName(chosen.round))} is chosen because no model beats its {metric.name} on one half of the held-out{' '}
      {thingsOf(view.kind)} ({chosenAt}). The other half checks that choice ({checkedAt}). The table counts both halves,
      so another round can look better.
    </p>
  );
}

/** Describe a round that has no model. */
function whyNoDuration({ finished_at }: RunView, { failed, planned_at }: RoundView): string {
  if (failed) return NONE;
  if (finished_at !== null) return 'unfinished';
  return planned_at === null ? 'requested' : 'in progress';
}
