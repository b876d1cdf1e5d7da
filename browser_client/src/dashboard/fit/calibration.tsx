/** The calibration plot in the report of a fit: predicted against observed outcomes, in groups of held-out rows. */
import type { JSX } from 'preact';
import type { CalibrationGroup } from '../../schemas/generated/events';
import { FAMILIES, type FitResult } from '../../schemas/generated/results';
import { capital, quantity } from '../format';
import { linearAxis, rangeOf, scaleOf } from './axes';
import { Drawing, inGroups, panelsAcross, sideBySide, type Strip } from './drawing';
import { grouped } from './effects';
import { AXIS_HEIGHT, BottomAxis, DASHES, GAP, INK, Label, LeftAxis, leftAxisWidth, LINE } from './marks';
import { numberText } from './numbers';

/** The largest width in pixels. The ten points of a panel would look lost in a wider one. */
const WIDEST_PANEL = 380;
const CAPTION =
  'Each point is a group of test rows with similar predictions. On the dashed diagonal, predictions are right on average.';

/** Draw a panel for each outcome, such as a class. Each `Strip` of the drawing is one row of panels. */
export function Calibration(props: { result: FitResult; groups: readonly CalibrationGroup[] }): JSX.Element | null {
  const outcomes = grouped(props.groups, ({ outcome }) => outcome);
  if (outcomes.length === 0) return null;
  const draw = (width: number): Strip[] => {
    const across = Math.min(outcomes.length, panelsAcross(width));
    const panelWidth = Math.min(WIDEST_PANEL, Math.floor(width / across));
    const panels = outcomes.map((groups) => panelOf(props.result, groups, panelWidth));
    return inGroups(panels, across).map(sideBySide);
  };
  return <Drawing id="calibration" title="Calibration" caption={CAPTION} draw={draw} />;
}

/** Draw the square panel of one outcome, `width` pixels wide. An axis of probabilities includes 0. */
function panelOf({ family, classes, predicts }: FitResult, groups: readonly CalibrationGroup[], width: number): Strip {
  const isProbability = FAMILIES[family].predicts_probability;
  const values = groups.flatMap(({ predicted, observed }) => [predicted, observed]);
  const axis = linearAxis(rangeOf(isProbability ? [0, ...values] : values));
  const left = leftAxisWidth(axis);
  const side = width - left - 2 * GAP;
  const top = LINE + GAP;
  const box = { left, right: left + side, top, bottom: top + side };
  const x = scaleOf(axis, box.left, box.right);
  const y = scaleOf(axis, box.bottom, box.top);
  const subject = isProbability ? capital(predicts) : predicts;
  const title = classes.length > 0 ? `${subject} = ${classes[groups[0]!.outcome]}` : subject;
  const points = groups.map(({ predicted, observed }) => `${x(predicted)},${y(observed)}`);
  const content = (
    <>
      <Label x={left} y={LINE / 2} text={title} room={side} isBold />
      <LeftAxis axis={axis} box={box} name="observed" />
      <BottomAxis axis={axis} box={box} name="predicted" />
      <path d={`M${left} ${box.bottom}L${box.right} ${top}`} stroke={INK.soft} stroke-dasharray={DASHES} />
      <polyline points={points.join(' ')} fill="none" stroke={INK.accent} />
      {groups.map(({ rows, predicted, observed }, index) => (
        <circle key={index} cx={x(predicted)} cy={y(observed)} r={4} fill={INK.accent}>
          <title>{`${quantity(rows, 'rows')}: predicted ${numberText(predicted)}, observed ${numberText(observed)}`}</title>
        </circle>
      ))}
    </>
  );
  return { width, height: box.bottom + AXIS_HEIGHT, content };
}
