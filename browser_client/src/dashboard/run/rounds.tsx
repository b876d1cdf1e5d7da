/** The table of a run's rounds, newest first. round_columns.tsx chooses the columns with figures. */
import { Fragment, type JSX } from 'preact';
import { bestRound, isOutdone, type ScoredRound } from '../../runs/best';
import { valueIn } from '../../runs/criterion';
import { chosenModel, hasChoice } from '../../runs/result';
import type { RoundView } from '../../runs/round_view';
import { ownAccuracyByRound, roundsNeeded, type RunView } from '../../runs/run_view';
import type { PooledSideBySide, Score } from '../../schemas/generated/events';
import { SIDE_BY_SIDE } from '../../schemas/generated/results';
import { useRunName } from '../context';
import { capital } from '../format';
import { metricIn } from '../metric';
import type { OpenRun } from '../model';
import { Card, Chip, Link } from '../parts/elements';
import { Table, usePage } from '../parts/tables';
import { roundName, roundRange, thingsOf } from '../run_texts';
import { wordingOf } from '../wording';
import { useCommands } from './command';
import { CommandResponse } from './command_response';
import { roundColumns, showsOwnAccuracy } from './round_columns';
import { POOL_HEADINGS, PoolCells } from './side_by_side';
import { RoundMarks, RoundUndo } from './undo';

/** Number of rounds on a page of their table. It is small because keyboard users must tab through each round's link. */
const ROUNDS_PER_PAGE = 10;

const poolsOf = (round: RoundView): readonly PooledSideBySide[] => round.evaluation?.side_by_side ?? [];

export function Rounds({ run }: { run: OpenRun }): JSX.Element | null {
  const { view } = run.playback;
  const commands = useCommands(run);
  const name = useRunName();
  const noun = wordingOf(view.has).round;
  const title = `${capital(noun)}s`;
  // When a run completes early, its next round may already have been requested. Leave that round out.
  const rounds = [...view.rounds.values()]
    .filter(({ round }) => round <= roundsNeeded(view))
    .sort((a, b) => b.round - a.round);
  const [shown, pager] = usePage(rounds, ROUNDS_PER_PAGE, (newest, oldest) =>
    roundRange({ first: oldest.round, last: newest.round }, noun),
  );
  if (rounds.length === 0) return null;
  const best = hasChoice(view) ? bestRound(view) : null;
  // The best round is selected on one half of the held-out examples, but the table shows scores on all of them. If
  // another round looks better there, the selected one is marked "chosen" instead of "best".
  const looksOutdone = best !== null && isOutdone(view, best);
  // A run that has ended is about a trained model, even if the base model is the best.
  const chosen = best && (chosenModel(view) ?? best);
  const passesOverBest = chosen?.round !== best?.round;
  const mark = looksOutdone || passesOverBest ? 'chosen' : 'best';
  const mayUndo = view.has.shared_model && commands.isAllowed;
  const things = thingsOf(view.kind);
  const columns = roundColumns(view, shown);
  const poolHeadings = view.has.side_by_side ? POOL_HEADINGS : [];
  const head = [
    capital(noun),
    ...poolHeadings,
    ...columns.map(({ heading }) => heading),
    mayUndo && { text: null, class: 'undo' },
  ];
  const row = (round: RoundView): JSX.Element => (
    <tr>
      <th scope="row" rowSpan={poolsOf(round).length || undefined}>
        <Link to={{ view: 'round', run: name, round: round.round }}>{`${capital(noun)} ${round.round}`}</Link>{' '}
        {round.isDropped && <Chip kind="unfinished">dropped</Chip>}
        {view.has.shared_model && <RoundMarks view={view} round={round} />}
        {round.round === chosen?.round && <Chip kind="best">{mark}</Chip>}
      </th>
      {view.has.side_by_side && <PoolCells pool={poolsOf(round)[0]} />}
      {columns.map(({ cell }) => cell(round))}
      {mayUndo && (
        <td class="undo">
          <RoundUndo view={view} round={round} commands={commands} />
        </td>
      )}
    </tr>
  );
  // Accuracy and agreement do not add up, so a round with both has a second row.
  const furtherRow = (pool: PooledSideBySide): JSX.Element => (
    <tr key={pool.measure}>
      <PoolCells pool={pool} />
      <td colSpan={columns.length} />
    </tr>
  );
  return (
    <Card title={title} id="rounds" aside={pager}>
      <CommandResponse commands={commands} />
      <Table label={title} class="rounds" head={head}>
        {shown.map((round) => (
          <Fragment key={round.round}>
            {row(round)}
            {poolsOf(round).slice(1).map(furtherRow)}
          </Fragment>
        ))}
      </Table>
      {view.has.side_by_side && rounds.length > 1 && <p class="lead">{SIDE_BY_SIDE.on_rounds}</p>}
      {looksOutdone && !passesOverBest && <ChoiceNote view={view} chosen={best} />}
      {showsOwnAccuracy(view) && ownAccuracyByRound(view).size > 0 && (
        <p class="lead">
          Users measure a model on their own {things} in the next round, so the newest model has no such figure.
        </p>
      )}
    </Card>
  );
}

/** Explain why the chosen round is not the one with the best figure in the table. */
function ChoiceNote({ view, chosen }: { view: RunView; chosen: ScoredRound }): JSX.Element {
  if (view.is_auto) {
    return (
      <p class="lead" id="choice">
        {capital(roundName(chosen.round))} is chosen by its AUC minus loss, because accuracy says little about
        imbalanced classes.
      </p>
    );
  }
  const metric = metricIn(view, view.best_by);
  const textOf = (half: Score): string => metric.text(valueIn(half, view.best_by, view.best_by));
  const chosenAt = textOf(chosen.halves!.selection);
  const checkedAt = textOf(chosen.halves!.report);
  return (
    <p class="lead" id="choice">
      {capital(roundName(chosen.round))} is chosen because no model beats its {metric.name} on the validation split of
      the test {thingsOf(view.kind)} ({chosenAt}). The test split checks that choice ({checkedAt}). The table counts
      both splits, so another round can look better.
    </p>
  );
}
