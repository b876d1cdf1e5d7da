/** The chart of how a run's models improve, with the controls that choose its x axis and its criterion. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { leastRange } from '../../runs/chance';
import { valueIn } from '../../runs/criterion';
import { modelCurve, ownCurve, type XAxis } from '../../runs/curves';
import { heldOutCount, shownModel } from '../../runs/result';
import { roundsDone, roundsNeeded, type RunView } from '../../runs/run_view';
import { DEFAULT_KIND } from '../../schemas/generated/constants';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { capital } from '../format';
import { criteriaOf, measuredOn, type Metric, metricBy, metricIn, reportedCriteria } from '../metric';
import { thingsOf } from '../run_texts';
import { type Curve, LineChart } from './charts';
import { Choice } from './elements';

/** Number of rounds by which the x axis of a run grows at a time. */
const AXIS_GROWTH = 10;

/** Return the end of a run's x axis. It grows with the completed rounds, up to all rounds of the run. */
export function lastRoundOfAxis(done: number, needed: number): number {
  const nextMultiple = AXIS_GROWTH * (Math.floor(done / AXIS_GROWTH) + 1);
  return Math.max(1, Math.min(needed, nextMultiple));
}

/** The curve of a chosen criterion, by round or by time. `baseName` names the model of round 0. */
export function Curves({ view, baseName }: { view: RunView; baseName: string }): JSX.Element {
  const [axis, setAxis] = useState<XAxis>('round');
  const criteria = new Set([...criteriaOf([view]), ...reportedCriteria(view)]);
  const [criterion, criterionSelect] = useCriterion([view], [...criteria]);
  const metric = metricIn(view, criterion);
  // Leave room for coming rounds only if they arrive at a foreseeable pace. Rounds that wait for visitors do not.
  const showsComingRounds = axis === 'round' && view.has.pace;
  const end = showsComingRounds ? lastRoundOfAxis(roundsDone(view), roundsNeeded(view)) : undefined;
  const things = thingsOf(view.kind);
  const points = modelCurve(view, axis, criterion);
  // Without held-out examples on the server, the curve shows the combined score of the sites.
  const curves: Curve[] = [{ name: view.has.held_out ? `test ${things}` : 'sites pooled', colour: 'accent', points }];
  if (!view.has.untrained_base) {
    curves.push({ name: baseName.replace(/^the /, ''), colour: 'soft', points: baseLine(points, end), dashed: true });
  }
  // On the users' own training examples, only the accuracy is measured, which is the default criterion.
  const onOwnExamples = criterion === DEFAULT_CRITERION ? ownCurve(view, axis) : [];
  const ownName = view.has.true_classes ? `agreement on own ${things}` : `own ${things}`;
  if (onOwnExamples.length > 0) curves.push({ name: ownName, colour: 'good', points: onOwnExamples });
  // The title says "on held-out examples" only if that is true of all curves.
  const measured = onOwnExamples.length > 0 ? '' : measuredOn(criterion, `test ${things}`);
  return (
    <div id="curves">
      <div class="tools">
        {criterionSelect ?? capital(metric.name)}
        <AxisChoice axis={axis} onChoose={setAxis} />
      </div>
      <LineChart
        title={`${capital(metric.name)}${measured} by ${axis}`}
        xLabel={axis}
        end={end}
        restsAt={axis === 'round' ? shownModel(view)?.round : undefined}
        includes={rangeOfChance(view, criterion)}
        span={metric.axisSpan}
        format={metric.text}
        curves={curves}
      />
    </div>
  );
}

/** Return the values that the axis of a run's curve has to include. */
export function rangeOfChance(view: RunView, criterion: string): number[] {
  const shown = shownModel(view);
  const value = valueIn(shown?.score, criterion, view.best_by);
  if (shown === undefined || value === null) return [];
  return leastRange(metricIn(view, criterion).spread, value, heldOutCount(view, shown.round));
}

/** Repeat the base model's value at every point, so that the legend always shows it beside the latest model. */
function baseLine(points: Curve['points'], end = 0): Curve['points'] {
  if (points.length === 0) return [];
  const [firstX, baseValue] = points[0]!;
  // The base model is the point at 0, which is missing if it has no score.
  if (firstX !== 0) return [];
  const xs = new Set([...points.map(([x]) => x), end]);
  return [...xs].map((x) => [x, baseValue]);
}

/**
 * Return the chosen criterion, and a `<select>` for it, which is null if there is nothing to choose. At first, the
 * criterion is the one by which all these runs pick their best round (`best_by`), or else the first. The default
 * `criteria` leave out the loss, which has its own chart.
 */
export function useCriterion(
  views: readonly RunView[],
  criteria = criteriaOf(views),
): readonly [string, JSX.Element | null] {
  const [chosen, setChosen] = useState('');
  const isShared = (option: string): boolean => views.every(({ best_by }) => best_by === option);
  const byDefault = criteria.find(isShared) ?? criteria[0] ?? 'loss';
  const criterion = criteria.includes(chosen) ? chosen : byDefault;
  // Several runs may have different names for a metric, so they get the default ones.
  const metricFor = (option: string): Metric =>
    views.length === 1 ? metricIn(views[0]!, option) : metricBy(option, DEFAULT_KIND);
  const list = (
    <select aria-label="Metric" value={criterion} onChange={(event) => setChosen(event.currentTarget.value)}>
      {criteria.map((option) => (
        <option key={option} value={option}>
          {capital(metricFor(option).name)}
        </option>
      ))}
    </select>
  );
  return [criterion, criteria.length > 1 ? list : null];
}

export function AxisChoice({ axis, onChoose }: { axis: XAxis; onChoose: (axis: XAxis) => void }): JSX.Element {
  const options = { round: 'By round', time: 'By time' };
  return <Choice label="Horizontal axis" options={options} chosen={axis} onChoose={onChoose} />;
}
