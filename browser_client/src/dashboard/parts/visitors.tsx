/** What the visitors of a run report, and which model their pages get. */
import type { JSX } from 'preact';
import type { RunView } from '../../runs/run_view';
import type { Pool } from '../../runs/visitors';
import { percent, quantity, roundName } from '../format';
import { LineChart } from './charts';
import { Card, Figure } from './elements';

const basisOf = ({ has }: RunView, { first, last, count }: Pool): string =>
  `${has.user_figures ? quantity(count, 'new examples') : `the examples of ${quantity(count, 'masked updates')}`} in ` +
  (first === last ? `round ${last}` : `rounds ${first} to ${last}`);

/** Show the figures of a round, or of the whole run. */
export function VisitorFigures({ view, round }: { view: RunView; round?: number }): JSX.Element | null {
  if (view.visitors === null) return null;
  const pool = view.visitors.pools.filter(({ first, last }) => !round || (first <= round && round <= last)).at(-1);
  return (
    <>
      {pool && (
        <Figure
          value={percent(pool.right / pool.count)}
          label={`right on ${basisOf(view, pool)}, as visitors report`}
        />
      )}
      {round === undefined && <Figure value={view.visitors.totals.size} label="visitors" />}
      {view.visitors.counts(round).map(([label, value]) => (
        <Figure key={label} value={value} label={label} />
      ))}
    </>
  );
}

export function Visitors({ view }: { view: RunView }): JSX.Element {
  const { has, run, finished_at } = view;
  const { pools, shared_round, went_back, totals } = view.visitors!;
  const back = [...went_back].at(-1);
  const points = pools.map(({ last, right, count }) => [last, right / count] as const);
  return (
    <Card title="Visitors" id="visitors">
      {pools.length > 1 && (
        <LineChart
          title="Right on examples that the model had not seen"
          xLabel="round"
          format={(share) => percent(share)}
          curves={[{ name: 'reported by visitors', colour: 'good', points }]}
        />
      )}
      <p class="lead">
        {pools.length > 1 && `A point pools neighbouring rounds. The first has ${basisOf(view, pools[0]!)}. `}
        {has.classes &&
          (has.user_figures
            ? 'A correction is a new example that the model got wrong. '
            : 'Scores come from masked means, unless their noise is too large. ')}
        Nobody can check what visitors report. Each browser that has sent an update counts as one visitor.
      </p>
      <p>
        Pages get {shared_round > 0 && 'the model of '}
        {roundName(shared_round)}. {back && `Round ${back[0]} went back to ${roundName(back[1])}.`}
      </p>
      {finished_at === null && (
        <p class="lead">
          {totals.size === 0 ? 'To get a link for visitors: ' : 'To go back to an earlier model: '}
          <code>
            fedbus {totals.size === 0 ? `token create --role train --run ${run}` : `round start ${run} --from ROUND`}
          </code>
        </p>
      )}
    </Card>
  );
}
