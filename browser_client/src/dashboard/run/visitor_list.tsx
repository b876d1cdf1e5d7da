/**
 * The table of a run's visitors, with what each has reported. In a run with class sums, an administrator can take a
 * visitor's answers out of the model here.
 */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import type { RunView } from '../../runs/run_view';
import { visitorsIn } from '../../runs/way_back';
import { counted } from '../format';
import type { OpenRun } from '../model';
import { Card, Chip, ExternalText } from '../parts/elements';
import { Table, usePage } from '../parts/tables';
import { VisitorScore } from '../parts/visitors';
import { useCommands } from './command';
import { CommandResponse } from './command_response';
import { TakeOut } from './undo';

const VISITORS_PER_PAGE = 10;

export function VisitorList({ run }: { run: OpenRun }): JSX.Element | null {
  const { view, version } = run.playback;
  const commands = useCommands(run);
  const rows = useMemo(() => rowsOf(view), [version]);
  const [shown, pager] = usePage(rows, VISITORS_PER_PAGE, (first, last) =>
    first === last ? `${first.rank}` : `${first.rank} to ${last.rank}`,
  );
  // Masked updates report no figures of a single visitor.
  if (rows.length === 0 || !view.has.user_figures) return null;
  // Only a classifier has corrections. If the run is scored on held-out examples, this card adds the visitors' own
  // score.
  const { classes, held_out } = view.has;
  const mayTakeOut = commands.isAllowed && rows.some(({ isRemovable }) => isRemovable);
  return (
    <Card title="Visitors" id="visitor-list" aside={pager}>
      <CommandResponse commands={commands} />
      {held_out && (
        <dl class="figures small">
          <VisitorScore view={view} />
        </dl>
      )}
      <p class="lead">
        Each browser counts as one visitor, and nobody can check what it reports.
        {classes && ' A correction is an example that the model got wrong. Those with the most come first.'}
      </p>
      <Table
        label="Visitors"
        class="rounds"
        head={['Visitor', 'Examples', classes && 'Corrections', mayTakeOut && { text: null, class: 'undo' }]}
      >
        {shown.map(({ visitor, examples, corrections, isRemovable, isOut }) => (
          <tr key={visitor}>
            <th scope="row">
              <ExternalText>{visitor}</ExternalText> {isOut && <Chip kind="unfinished">taken out</Chip>}
            </th>
            <td>{counted(examples)}</td>
            {classes && <td>{counted(corrections)}</td>}
            {mayTakeOut && (
              <td class="undo">{isRemovable && <TakeOut part={{ visitors: [visitor] }} commands={commands} />}</td>
            )}
          </tr>
        ))}
      </Table>
    </Card>
  );
}

/** Return a row for each visitor, those with the most corrections first. */
function rowsOf(view: RunView) {
  const { choice, removable, totals } = view.visitors!;
  // Visitors of the round that is still collecting (`choice.open`) can be removed too, but only if updates are sums.
  // The effect of gradient steps cannot be subtracted.
  const inOpenRound = !view.has.training_steps && choice.open !== null ? visitorsIn(view, choice.open) : [];
  const inModel = new Set(inOpenRound);
  const takenOut = new Set<string>();
  for (const [round, removedVisitors] of removable) {
    for (const visitor of visitorsIn(view, round)) {
      if (removedVisitors.has(visitor)) takenOut.add(visitor);
      else inModel.add(visitor);
    }
  }
  const rows = [...totals].map(([visitor, { judged, corrected }]) => {
    const isRemovable = inModel.has(visitor);
    // A visitor who has contributed again after a removal is in the model again.
    const isOut = takenOut.has(visitor) && !isRemovable;
    return { visitor, examples: judged, corrections: corrected, isRemovable, isOut };
  });
  rows.sort((a, b) => b.corrections - a.corrections);
  return rows.map((row, index) => ({ ...row, rank: index + 1 }));
}
