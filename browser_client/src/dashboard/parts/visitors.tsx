/** Shows what visitors report about a run's model. Single rounds have few examples, so scores are given for pools. */
import type { JSX } from 'preact';
import { leastRange } from '../../runs/chance';
import type { RunView } from '../../runs/run_view';
import type { Pool } from '../../runs/visitors';
import { nounFor, percent } from '../format';
import { poolText } from '../run_texts';
import { type Curve, LineChart } from './charts';
import { Figure } from './elements';

/** Show the numbers of new examples and corrections in a round. Without `round`, show totals and count the visitors. */
export function VisitorCounts({ view: { visitors }, round }: { view: RunView; round?: number }): JSX.Element[] {
  if (visitors === null) return [];
  const counts = visitors.counts(round);
  if (round === undefined) counts.unshift(['visitors', visitors.totals.size]);
  return counts.map(([nouns, count]) => <Figure key={nouns} value={count} label={nounFor(count, nouns)} />);
}

/** Show the accuracy in the pool that contains `round`, or by default in the latest pool. */
export function VisitorScore({ view, round }: { view: RunView; round?: number }): JSX.Element | null {
  const pools = view.visitors?.pools ?? [];
  const pool = round === undefined ? pools.at(-1) : poolWith(round, pools);
  if (pool === undefined) return null;
  return (
    <Figure value={percent(pool.right / pool.count)} label={`right on ${poolText(view, pool)}, as visitors report`} />
  );
}

function poolWith(round: number, pools: readonly Pool[]): Pool | undefined {
  return pools.find(({ first, last }) => first <= round && round <= last);
}

/** Return the share of right predictions at the last round of each pool. A run without visitors has no points. */
export function reportedPoints({ visitors }: RunView): Curve['points'] {
  return visitors?.pools.map(({ last, right, count }) => [last, right / count]) ?? [];
}

export function VisitorCurve({ view }: { view: RunView }): JSX.Element {
  const points = reportedPoints(view);
  const examples = view.visitors?.pools.at(-1)?.count ?? 0;
  return (
    <LineChart
      title="Right on examples that the model had not seen"
      xLabel="round"
      includes={leastRange('share', points.at(-1)?.[1], examples)}
      format={(share) => percent(share)}
      curves={[{ name: 'reported by visitors', colour: 'accent', points }]}
    />
  );
}
