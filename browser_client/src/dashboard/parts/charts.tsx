/**
 * Draws line charts over rounds, steps or time. Screen readers get the same data as a table.
 *
 * Each report embeds the whole dashboard, so its libraries have to be as small as uPlot and Preact.
 */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { DAY, duration, formatSeconds, HOUR, MINUTE } from '../../runs/durations';
import { NONE } from '../format';
import { Head } from './tables';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';

export interface Curve {
  readonly name: string;
  /** Name of a CSS variable, without the leading dashes. */
  readonly colour: string;
  readonly points: readonly (readonly [number, number])[];
  readonly dashed?: boolean;
}

/** Distances between the ticks of an axis: of whole numbers, and of seconds, which may be years of virtual time. */
const STEPS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000];
const TIME_STEPS = [
  ...[0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30],
  ...[1, 2, 5, 10, 20, 30].map((minutes) => minutes * MINUTE),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR),
  ...STEPS.map((days) => days * DAY),
];
/** Height of a chart without its legend, in pixels. */
const HEIGHT = 200;
/** Smallest distance between two ticks with a time such as "1 h 30 min", in pixels. */
const TIME_TICK_SPACE = 75;
/** Width of the y axis, and of a character of its values, in pixels. Longer values make the axis wider. */
const Y_AXIS_WIDTH = 52;
const CHARACTER_WIDTH = 7;
/** Width of a chart whose container has none yet, in pixels. */
const FALLBACK_WIDTH = 300;
/** The most rows of the table for screen readers, because browsers draw long tables slowly. */
const MAX_TABLE_ROWS = 200;
/** The room above and below the curves, as a share of their range. The smallest margin gives a flat curve a range. */
const MARGIN_SHARE = 0.1;
const SMALLEST_MARGIN = 0.005;

interface Props {
  readonly title: string;
  /** Name of the x axis, such as `round`. The values of the axis `time` are seconds. */
  readonly xLabel: string;
  /** True if the y values are seconds. */
  readonly hasSeconds?: boolean;
  readonly curves: readonly Curve[];
  /** Format a y value. */
  readonly format: (value: number) => string;
  /** End of the x axis, which may be beyond the last point. */
  readonly end?: number | undefined;
  /** Values that the y axis includes besides those of the curves. */
  readonly includes?: readonly number[];
  /** The furthest that the y axis reaches below the highest point. */
  readonly span?: number | undefined;
  /** The x value that the legend shows while the pointer is elsewhere. The default is the first curve's last one. */
  readonly restsAt?: number | undefined;
  readonly height?: number | undefined;
}

/** Draw the curves, or say that they have no points. */
export const LineChart = (props: Props): JSX.Element =>
  props.curves.some(({ points }) => points.length > 0) ? (
    <Plot {...props} />
  ) : (
    <p class="lead">{props.title}: no values.</p>
  );

function Plot(props: Props): JSX.Element {
  const { title, xLabel, curves, format, end, includes = [], restsAt, height = HEIGHT } = props;
  const container = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | null>(null);
  const data = aligned(curves, end);
  // `draw` also runs later, when the colour scheme changes. The ref gives it the current data, not that of its closure.
  const latest = useRef({ data, includes, restsAt });
  latest.current = { data, includes, restsAt };
  // Create the chart once for each set of curves. New data only updates it. Create it before the browser paints,
  // because the height of its legend would move everything below it.
  const shape = JSON.stringify([title, props.span, curves.map(({ name, colour, dashed }) => [name, colour, dashed])]);
  useLayoutEffect(() => {
    const element = container.current!;
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const draw = (): void => {
      chart.current?.destroy();
      chart.current = new uPlot(
        options(props, element, () => latest.current),
        latest.current.data as uPlot.AlignedData,
        element,
      );
    };
    draw();
    const observer = new ResizeObserver(() => chart.current?.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    scheme.addEventListener('change', draw);
    return () => {
      observer.disconnect();
      scheme.removeEventListener('change', draw);
      chart.current?.destroy();
      chart.current = null;
    };
  }, [shape]);
  // `data` is a new array in every render, so the effect depends on its content instead.
  const numbers = JSON.stringify(latest.current);
  useEffect(() => chart.current?.setData(data as uPlot.AlignedData), [numbers]);
  const [xValues, ...yColumns] = data;
  return (
    <figure class="chart">
      <figcaption>{title}</figcaption>
      <div ref={container} aria-hidden="true" />
      <div class="unseen">
        <table>
          <caption>{title}</caption>
          <Head columns={[xLabel, ...curves.map(({ name }) => name)]} />
          <tbody>
            {xValues!.slice(0, MAX_TABLE_ROWS).map((x, index) => (
              <tr key={x}>
                <th scope="row">{xText(xLabel, x)}</th>
                {yColumns.map((column, curve) => (
                  <td key={curve}>{yText(format, column[index])}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </figure>
  );
}

function xText(xLabel: string, x: number | null | undefined): string {
  if (x === null || x === undefined) return NONE;
  return xLabel === 'time' ? formatSeconds(x) : String(x);
}

function yText(format: Props['format'], y: number | null | undefined): string {
  return y === null || y === undefined ? '' : format(y);
}

/** Blank each label that equals the one before it, as those of close ticks do after rounding. */
const withoutRepeats = (labels: readonly string[]): string[] =>
  labels.map((label, index) => (label === labels[index - 1] ? '' : label));

/**
 * Return a column of all x values, and a column for each curve with null where it has no point. With `end`, the x
 * values include 0 and `end`.
 */
export function aligned(curves: readonly Curve[], end?: number): (number | null)[][] {
  const xs = new Set(curves.flatMap(({ points }) => points.map(([x]) => x)));
  if (end !== undefined) for (const x of [0, end]) xs.add(x);
  const sorted = [...xs].sort((a, b) => a - b);
  const columns = curves.map(({ points }) => {
    const values = new Map(points);
    return sorted.map((x) => values.get(x) ?? null);
  });
  return [sorted, ...columns];
}

/**
 * Return uPlot's options. A canvas cannot use CSS variables, so the colours are read from `element`. In uPlot, series 0
 * holds the x values, and series 1 is the first curve.
 */
function options(
  { curves, xLabel, hasSeconds, format, span = Infinity, height = HEIGHT }: Props,
  element: HTMLElement,
  current: () => Pick<Props, 'includes' | 'restsAt'>,
): uPlot.Options {
  const style = getComputedStyle(element);
  const colour = (name: string): string => style.getPropertyValue(`--${name}`);
  const rest = (chart: uPlot): void => restLegend(chart, current().restsAt);
  const font = `11px ${style.fontFamily}`;
  const axis: uPlot.Axis = {
    stroke: colour('soft'),
    font,
    grid: { stroke: colour('line'), width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth || FALLBACK_WIDTH,
    height,
    ms: 1,
    cursor: { points: { size: 8 }, drag: { x: false, y: false } },
    legend: { live: true, markers: { dash: (_, series) => (curves[series - 1]?.dashed ? 'dashed' : 'solid') } },
    hooks: { ready: [rest], setData: [rest], setLegend: [rest] },
    scales: {
      x: { time: false },
      y: { range: (_, low, high) => yRange(Math.max(low, high - span), high, current().includes ?? []) },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 26,
        ...(xLabel === 'time'
          ? { incrs: TIME_STEPS, space: TIME_TICK_SPACE, values: (_, splits) => splits.map(tickTime) }
          : { incrs: STEPS }),
      },
      {
        ...axis,
        ...(hasSeconds ? { incrs: TIME_STEPS } : {}),
        values: (_, splits) => withoutRepeats(splits.map(hasSeconds ? tickTime : format)),
        size: (_, values) =>
          Math.max(Y_AXIS_WIDTH, ...(values ?? []).map((text) => CHARACTER_WIDTH * String(text).length)),
      },
    ],
    series: [
      {
        label: xLabel,
        value: (_, x) => xText(xLabel, x),
      },
      ...curves.map(({ name, colour: named, dashed }) => ({
        label: name,
        stroke: colour(named),
        width: dashed === true ? 1.25 : 2,
        ...(dashed === true ? { dash: [5, 5] } : {}),
        spanGaps: true,
        points: { show: dashed !== true, size: 5, fill: colour(named) },
        value: (_: uPlot, y: number | null) => yText(format, y),
      })),
    ],
  };
}

/** Format the seconds at a tick: "0.5 s", "1 h 30 min", and "2 h" instead of "2 h 0 min". */
export const tickTime = (seconds: number): string =>
  seconds < MINUTE ? `${Number(seconds.toFixed(2))} s` : duration(seconds).replace(/ 0 \w+$/, '');

/** While the pointer is outside the chart, show the values at `x` or at the first curve's last point in the legend. */
function restLegend(chart: uPlot, x: number | undefined): void {
  if (chart.cursor.idx !== null && chart.cursor.idx !== undefined) return;
  const curve = [...(chart.data[1] ?? [])];
  while (curve.length > 0 && (curve.at(-1) ?? null) === null) curve.pop();
  const found = [...chart.data[0]].findIndex((value) => value === x);
  const index = found >= 0 ? found : curve.length - 1;
  // `false` keeps uPlot from firing the hook `setLegend`, which would call this function again.
  if (index >= 0) chart.setLegend({ idx: index }, false);
}

/** Return the range of the y axis, with a margin on both sides. It begins below 0 only for a negative value. */
function yRange(low: number | null, high: number | null, includes: readonly number[]): [number, number] {
  if (low === null || high === null) return [0, 1];
  const margin = Math.max(MARGIN_SHARE * (high - low), SMALLEST_MARGIN);
  const floor = low < 0 ? -Infinity : 0;
  const bottom = Math.max(floor, low - margin);
  return [Math.min(bottom, ...includes), Math.max(high + margin, ...includes)];
}
