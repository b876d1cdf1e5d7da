/** Draws the forest plot of a fit, with a row for each effect and its 95% interval. */
import type { JSX } from 'preact';
import type { Effect, FitResult } from '../../schemas/generated/results';
import { capital } from '../format';
import { type Axis, effectAxis, scaleOf } from './axes';
import { Drawing, inGroups, type Strip } from './drawing';
import { type Block, blocksOf, comparisonOf, effectsIn, perUsualStep, scaleName } from './effects';
import { AXIS_HEIGHT, BottomAxis, DASHES, GAP, INK, Label, LINE, textWidth } from './marks';
import { effectTexts } from './numbers';

/** Most rows above one axis, so that they fit on a screen and on a printed page. */
const MOST_ROWS = 32;
const ROW_HEIGHT = 22;
/** Below this width, each name goes above its interval. */
const NARROWEST_ROW = 620;
/** The largest share of the width for the columns' names. Their comparisons ("male vs female") get as much again. */
const NAME_SHARE = 0.24;
const MARKER_SIZE = 7;

/** The positions that all rows share, in pixels. `left` and `right` are the ends of the axis. */
interface Layout {
  readonly axis: Axis;
  readonly isRatio: boolean;
  /** True in a narrow plot, where the names are above their intervals instead of beside them. */
  readonly isStacked: boolean;
  readonly width: number;
  readonly nameWidth: number;
  readonly left: number;
  readonly right: number;
}

export function Forest({ result }: { result: FitResult }): JSX.Element | null {
  const blocks = blocksOf(result, ['slope', 'level']);
  if (blocks.length === 0) return null;
  const hasSlopes = result.effects.some(({ kind }) => kind === 'slope');
  const sentences = [
    `${capital(result.ratio || 'difference')}s with 95% intervals, adjusted for all other columns.`,
    hasSlopes ? 'The effect of a number is that of the step beside its name.' : '',
    'The dashed line marks no effect.',
  ];
  return (
    <Drawing
      id="forest"
      title="Forest plot"
      caption={sentences.join(' ')}
      draw={(width) => stripsOf(result, blocks, width)}
    />
  );
}

function valueText(effect: Effect, isRatio: boolean): string {
  const { value, interval } = effectTexts(effect, isRatio);
  return `${value} (${interval})`;
}

/** Divide the width among the names on the left, the axis, and the values on the right. */
function layoutOf(effects: readonly Effect[], isRatio: boolean, width: number): Layout {
  const widest = (widthOf: (effect: Effect) => number): number => Math.max(...effects.map(widthOf)) + GAP;
  const names = widest(({ column }) => textWidth(column, true));
  const comparisons = widest((effect) => textWidth(comparisonOf(effect, effect.usual_step)));
  const values = widest((effect) => textWidth(valueText(effect, isRatio)));
  const isStacked = width < NARROWEST_ROW;
  const nameWidth = Math.min(names, NAME_SHARE * width);
  const left = isStacked ? GAP : Math.min(nameWidth + comparisons, 2 * NAME_SHARE * width);
  return { axis: effectAxis(effects, isRatio), isRatio, isStacked, width, nameWidth, left, right: width - values };
}

/** Draw each outcome, in parts of about equal length that each have their own axis. */
function stripsOf(result: FitResult, blocks: readonly Block[], width: number): Strip[] {
  const layout = layoutOf(effectsIn(blocks).map(perUsualStep), result.ratio !== '', width);
  return blocks.flatMap(({ title, columns }) => {
    const effects = columns.flat().map(perUsualStep);
    const parts = Math.ceil(effects.length / MOST_ROWS);
    const groups = inGroups(effects, Math.ceil(effects.length / parts));
    return groups.map((group) => stripOf(result, title, group, layout));
  });
}

/** Draw one part of the plot: a heading, a row for each effect, and the axis below them. */
function stripOf(result: FitResult, title: string, effects: readonly Effect[], layout: Layout): Strip {
  const { axis, width, left, right, isStacked } = layout;
  const rowHeight = isStacked ? ROW_HEIGHT + LINE : ROW_HEIGHT;
  const bottom = ROW_HEIGHT + effects.length * rowHeight;
  // Leave out the grid where it would cross the names.
  const top = isStacked ? bottom : ROW_HEIGHT;
  const heading = `${capital(result.ratio || 'difference')} (95% interval)`;
  const content = (
    <>
      <Label x={0} y={LINE / 2} text={title} room={width - textWidth(heading) - GAP} isBold />
      <Label x={width} y={LINE / 2} text={heading} anchor="end" isSoft />
      <path d={`M0 ${ROW_HEIGHT}H${width}`} stroke={INK.line} />
      <BottomAxis axis={axis} box={{ left, right, top, bottom }} name={scaleName(result)} />
      {effects.map((effect, index) => (
        <g key={index} transform={`translate(0 ${ROW_HEIGHT / 2 + (index + 1) * rowHeight})`}>
          <Names effect={effect} layout={layout} isFirst={effect.column !== effects[index - 1]?.column} />
          <Interval effect={effect} layout={layout} />
          <Label x={width} y={0} text={valueText(effect, layout.isRatio)} anchor="end" />
        </g>
      ))}
    </>
  );
  return { width, height: bottom + AXIS_HEIGHT, content };
}

/** Label a row with its column and its comparison. Only the first row of a column needs the column's name. */
function Names({ effect, layout, isFirst }: { effect: Effect; layout: Layout; isFirst: boolean }): JSX.Element {
  const { isStacked, width } = layout;
  const y = isStacked ? -LINE : 0;
  const start = isStacked ? Math.min(width / 2, textWidth(effect.column, true) + GAP) : layout.nameWidth;
  const end = isStacked ? width : layout.left - GAP;
  return (
    <>
      {(isFirst || isStacked) && <Label x={0} y={y} text={effect.column} room={start - GAP} isBold />}
      <Label x={start} y={y} text={comparisonOf(effect, effect.usual_step)} room={end - start} isSoft />
    </>
  );
}

/** Draw an estimate and its interval, with an arrow at an end that lies beyond the axis. */
function Interval({ effect, layout: { axis, left, right } }: { effect: Effect; layout: Layout }): JSX.Element {
  const x = scaleOf(axis, left, right);
  const lines = [`M${Math.max(left, x(effect.low))} 0H${Math.min(right, x(effect.high))}`];
  if (effect.low < axis.low) lines.push(`M${left} 0m5 -4l-5 4l5 4`);
  if (effect.high > axis.high) lines.push(`M${right} 0m-5 -4l5 4l-5 4`);
  const half = MARKER_SIZE / 2;
  return (
    <>
      <path d={`M${x(0)} ${-ROW_HEIGHT / 2}v${ROW_HEIGHT - 1}`} stroke={INK.soft} stroke-dasharray={DASHES} />
      <path d={lines.join('')} fill="none" stroke={INK.accent} stroke-width={1.5} />
      <rect x={x(effect.estimate) - half} y={-half} width={MARKER_SIZE} height={MARKER_SIZE} fill={INK.accent} />
    </>
  );
}
