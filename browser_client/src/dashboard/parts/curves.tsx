/** Curves of a run's accuracy and loss, by round or by time. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { modelCurve, ownCurve, type XAxis } from '../../runs/model_curve';
import type { RunView } from '../../runs/run_view';
import type { Score } from '../../schemas/generated/events';
import { toDecimals } from '../format';
import { capital, metricOf, thingsOf } from '../metric';
import { AxisChoice } from './choice';
import { LineChart } from './line_chart';
import { Card } from './small';

export function Curves({ view }: { view: RunView }): JSX.Element {
  const [axis, setAxis] = useState<XAxis>('round');
  const metric = metricOf(view.kind);
  const end = axis === 'round' ? Math.max(1, view.rounds_planned) : undefined;
  const chart = (
    name: string,
    colour: string,
    format: (value: number) => string,
    points: readonly (readonly [number, number])[],
  ) => {
    // Repeat the base model's value at every point, so that the legend always shows it beside the latest model.
    const all = [...new Set([0, ...points.map(([x]) => x), end ?? 0])];
    const base = points[0]?.[0] === 0 ? all.map((x) => [x, points[0]![1]] as const) : [];
    return (
      <LineChart
        title={`${name} by ${axis}`}
        xLabel={axis}
        seconds={axis === 'time' ? 'x' : undefined}
        end={end}
        format={format}
        curves={[
          { name: 'model', colour, points },
          { name: 'base model', colour: 'soft', points: base, dashed: true },
        ]}
      />
    );
  };
  const things = thingsOf(view.kind);
  const heldOut = (valueOf: (score: Score) => number) => modelCurve(view, axis, valueOf);
  return (
    <Card title={`${capital(metric.name)} and loss`} aside={<AxisChoice axis={axis} onChoose={setAxis} />}>
      <div class="charts" id="curves">
        {metric.hasClasses && chart(`Accuracy on own ${things}`, 'good', metric.text, ownCurve(view, axis))}
        {chart(
          `${capital(metric.name)} on held-out ${things}`,
          'accent',
          metric.text,
          heldOut(({ accuracy }) => accuracy),
        )}
        {chart(
          `Loss on held-out ${things}`,
          'second',
          (value) => toDecimals(value, 2),
          heldOut(({ loss }) => loss),
        )}
      </div>
    </Card>
  );
}
