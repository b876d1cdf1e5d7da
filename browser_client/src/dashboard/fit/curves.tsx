/**
 * Draws the effect of each numeric column in an additive model as a curve through its knots. All panels share their
 * vertical axis. A knot's `level` is the column's value there, as text.
 */
import type { JSX } from 'preact';
import type { Effect, FitResult } from '../../schemas/generated/results';
import { capital } from '../format';
import { type Axis, effectAxis, knotAxis, scaleOf } from './axes';
import { Drawing, inGroups, panelsAcross, sideBySide, type Strip } from './drawing';
import { blocksOf, effectsIn, scaleName } from './effects';
import { AXIS_HEIGHT, BottomAxis, DASHES, GAP, INK, Label, LeftAxis, leftAxisWidth, LINE, TICK_LENGTH } from './marks';

const PLOT_HEIGHT = 150;
const BY_RANK = 'quantile scale';

const axisOf = (knots: readonly Effect[]) => knotAxis(knots.map(({ level }) => Number(level)));

export function EffectCurves({ result }: { result: FitResult }): JSX.Element | null {
  const blocks = blocksOf(result, ['knot']);
  if (blocks.length === 0) return null;
  const vertical = effectAxis(effectsIn(blocks), result.ratio !== '');
  const draw = (width: number): Strip[] => {
    const across = panelsAcross(width);
    return blocks.flatMap(({ title, columns }) => {
      const shared = { outcome: title, vertical, name: scaleName(result), width: Math.floor(width / across) };
      const panels = columns.map((knots) => panelOf(knots, shared));
      return inGroups(panels, across).map(sideBySide);
    });
  };
  // All outcomes have the same columns and knots, so the first block is enough.
  const hasSkewed = blocks[0]!.columns.some((knots) => axisOf(knots).isByRank);
  const sentences = [
    `${capital(result.ratio || 'difference')} against the value at the dot, which is near the median,`,
    'with a pointwise 95% band. All panels have the same vertical scale. Short strokes mark the knots.',
    hasSkewed ? `A skewed column has a ${BY_RANK}, on which its knots are evenly spaced.` : '',
  ];
  return <Drawing id="effect-curves" title="Curves" caption={sentences.join(' ')} draw={draw} />;
}

/** What the panels of one outcome have in common. `name` is that of the vertical axis. */
interface Shared {
  readonly outcome: string;
  readonly vertical: Axis;
  readonly name: string;
  readonly width: number;
}

/** Draw the panel of one column, with its confidence band. */
function panelOf(knots: readonly Effect[], { outcome, vertical, name, width }: Shared): Strip {
  const { column, unit, reference } = knots[0]!;
  const { axis, positions, isByRank } = axisOf(knots);
  const top = (outcome === '' ? LINE : 2 * LINE) + TICK_LENGTH;
  const box = { left: leftAxisWidth(vertical), right: width - 2 * GAP, top, bottom: top + PLOT_HEIGHT };
  const x = scaleOf(axis, box.left, box.right);
  const y = scaleOf(vertical, PLOT_HEIGHT, 0);
  const points = (key: 'estimate' | 'low' | 'high'): string[] =>
    knots.map((knot, index) => `${x(positions[index]!)},${y(knot[key])}`);
  const band = [...points('low'), ...points('high').reverse()];
  const strokes = positions.map((position) => `M${x(position)} ${PLOT_HEIGHT}v${-TICK_LENGTH}`);
  const referencePosition = positions[knots.findIndex(({ level }) => level === reference)];
  const room = box.right - box.left;
  const content = (
    <>
      <Label x={box.left} y={LINE / 2} text={column} room={room} isBold />
      {outcome !== '' && <Label x={box.left} y={LINE / 2 + LINE} text={outcome} room={room} isSoft />}
      <LeftAxis axis={vertical} box={box} name={name} />
      <BottomAxis axis={axis} box={box} name={[unit, isByRank && BY_RANK].filter(Boolean).join(', ')} />
      {/* Cut the band at the ends of the axis. */}
      <svg y={top} width={width} height={PLOT_HEIGHT}>
        <polygon points={band.join(' ')} fill={INK.accent} fill-opacity={0.2} />
        <path d={`M${box.left} ${y(0)}H${box.right}`} stroke={INK.soft} stroke-dasharray={DASHES} />
        <polyline points={points('estimate').join(' ')} fill="none" stroke={INK.accent} stroke-width={2} />
        <path d={strokes.join('')} stroke={INK.accent} />
        {referencePosition !== undefined && <circle cx={x(referencePosition)} cy={y(0)} r={3} fill={INK.text} />}
      </svg>
    </>
  );
  return { width, height: box.bottom + AXIS_HEIGHT, content };
}
