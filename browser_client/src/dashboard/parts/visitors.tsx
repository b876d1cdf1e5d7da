/** What the visitors of a run report. */
import type { JSX } from 'preact';
import type { RunView } from '../../runs/run_view';
import { nounFor, percent, poolText } from '../format';
import { LineChart } from './charts';
import { Figure } from './elements';

/** Show the counts of a round, or of the whole run. */
export function VisitorCounts({ view: { visitors }, round }: { view: RunView; round?: number }): JSX.Element[] {
  if (visitors === null) return [];
  const counts = visitors.counts(round);
  if (round === undefined) counts.unshift(['visitors', visitors.totals.size]);
  return counts.map(([nouns, count]) => <Figure key={nouns} value={count} label={nounFor(count, nouns)} />);
}

/** Show how often the model was right around a round, or lately. */
export function VisitorScore({ view, round }: { view: RunView; round?: number }): JSX.Element | null {
  const pools = view.visitors?.pools ?? [];
  const pool = round === undefined ? pools.at(-1) : pools.find(({ first, last }) => first <= round && round <= last);
  if (pool === undefined) return null;
  return (
    <Figure value={percent(pool.right / pool.count)} label={`right on ${poolText(view, pool)}, as visitors report`} />
  );
}

export function VisitorCurve({ view }: { view: RunView }): JSX.Element {
  const points = view.visitors!.pools.map(({ last, right, count }) => [last, right / count] as const);
  return (
    <LineChart
      title="Right on examples that the model had not seen"
      xLabel="round"
      format={(share) => percent(share)}
      curves={[{ name: 'reported by visitors', colour: 'accent', points }]}
    />
  );
}
