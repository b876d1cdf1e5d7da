/** What each visitor has reported, and with class sums the button that takes its answers out. */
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
import { Answer, TakeOut } from './undo';

const VISITORS_PER_PAGE = 10;

export function VisitorList({ run }: { run: OpenRun }): JSX.Element | null {
  const { view, version } = run.playback;
  const commands = useCommands(run);
  const rows = useMemo(() => rowsOf(view), [version]);
  const [shown, pager] = usePage(rows, VISITORS_PER_PAGE, (first, last) =>
    first === last ? `${first.rank}` : `${first.rank} to ${last.rank}`,
  );
  if (rows.length === 0 || !view.has.user_figures) return null;
  const { classes, held_out } = view.has;
  const mayTakeOut = commands.isAllowed && rows.some(({ isRemovable }) => isRemovable);
  return (
    <Card title="Visitors" id="visitor-list" aside={pager}>
      <Answer commands={commands} />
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

function rowsOf(view: RunView) {
  const { choice, removable, totals } = view.visitors!;
  const inOpenRound = view.has.sums && choice.open !== null ? visitorsIn(view, choice.open) : [];
  const inside = new Set(inOpenRound);
  const outside = new Set<string>();
  for (const [round, gone] of removable) {
    for (const visitor of visitorsIn(view, round)) (gone.has(visitor) ? outside : inside).add(visitor);
  }
  const rows = [...totals].map(([visitor, [examples, corrections]]) => {
    const isRemovable = inside.has(visitor);
    return { visitor, examples, corrections, isRemovable, isOut: outside.has(visitor) && !isRemovable };
  });
  return rows.sort((a, b) => b.corrections - a.corrections).map((row, at) => ({ ...row, rank: at + 1 }));
}
