/**
 * Chooses the ranges and ticks of the axes in the figures of a fit. An axis of odds or hazard ratios is logarithmic:
 * its range and values are natural logarithms, and only its labels are ratios.
 */
import type { Effect } from '../../schemas/generated/results';
import { roundText } from './numbers';

export interface Tick {
  readonly value: number;
  readonly text: string;
}

export interface Range {
  readonly low: number;
  readonly high: number;
}

export interface Axis extends Range {
  readonly ticks: readonly Tick[];
}

/** Share of a range that is added at each end, so that no mark touches the frame. */
const MARGIN = 0.04;
/** Most steps between the ticks of an axis. More labels do not fit into a small panel. */
const MOST_STEPS = 6;
/** An axis of ratios that spans a smaller factor has too few of the ticks in `MANTISSAS`. */
const NARROW_FACTOR = 3;
/** The ticks in each power of ten, from dense to sparse. */
const MANTISSAS = [[1, 1.5, 2, 3, 5, 7], [1, 2, 5], [1, 3], [1]];
/**
 * Knots are quantiles, so those of a skewed column crowd together. They count as crowded if the narrower half of the
 * intervals between them takes less than this share of the axis.
 */
const CROWDED_SHARE = 0.1;

/** Return a function that maps a range to the pixels between two ends. */
export function scaleOf({ low, high }: Range, from: number, to: number): (value: number) => number {
  return (value) => Number((from + ((to - from) * (value - low)) / (high - low)).toFixed(2));
}

/** Return a range around the values. It has a width even if they are all equal. */
export function rangeOf(values: readonly number[]): Range {
  const low = Math.min(...values);
  const high = Math.max(...values);
  const margin = MARGIN * (high - low || Math.abs(high) || 1);
  return { low: low - margin, high: high + margin };
}

/** Return the multiples in a range of a round step: 1, 2 or 5 times a power of ten, and at least `smallestStep`. */
function roundValues({ low, high }: Range, smallestStep = 0): number[] {
  const least = Math.max(smallestStep, (high - low) / MOST_STEPS);
  const power = 10 ** Math.floor(Math.log10(least));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  const first = Math.ceil(low / step);
  const values = Array.from({ length: MOST_STEPS + 1 }, (_, index) => (first + index) * step);
  return values.filter((value) => value <= high);
}

export function linearAxis(range: Range, smallestStep = 0): Axis {
  return { ...range, ticks: roundValues(range, smallestStep).map((value) => ({ value, text: roundText(value) })) };
}

/** Return round ratios in a range of logarithms, as densely as their labels fit. */
function roundRatios({ low, high }: Range): number[] {
  if (high - low < Math.log(NARROW_FACTOR)) return roundValues({ low: Math.exp(low), high: Math.exp(high) });
  const exponents = roundValues({ low: Math.floor(low / Math.LN10), high: high / Math.LN10 }, 1);
  const isInside = (ratio: number): boolean => Math.log(ratio) >= low && Math.log(ratio) <= high;
  const choices = MANTISSAS.map((mantissas) => {
    const ratios = exponents.flatMap((exponent) => mantissas.map((mantissa) => mantissa * 10 ** exponent));
    return ratios.filter(isInside);
  });
  const sparsest = choices.at(-1)!;
  // In so wide a range, `exponents` leaves out some powers of ten, so ticks between the powers would be uneven.
  const skipsPowers = high - low > MOST_STEPS * Math.LN10;
  if (skipsPowers) return sparsest;
  return choices.find((ratios) => ratios.length <= MOST_STEPS + 1) ?? sparsest;
}

/**
 * Return an axis that includes all estimates and 0, which means "no effect". A very wide confidence interval is cut
 * off, because it would squeeze all others.
 */
export function effectAxis(effects: readonly Effect[], isRatio: boolean): Axis {
  const estimates = [0, ...effects.map(({ estimate }) => estimate)];
  const inner = rangeOf(estimates);
  const widths = effects.map(({ low, high }) => high - low).sort((a, b) => a - b);
  const medianWidth = widths[Math.floor(widths.length / 2)] ?? 0;
  // The axis extends at most this far beyond the estimates, which is enough for an interval of the usual width.
  const reach = Math.max(medianWidth, (inner.high - inner.low) / 2);
  const lows = effects.map(({ low }) => Math.max(low, inner.low - reach));
  const highs = effects.map(({ high }) => Math.min(high, inner.high + reach));
  const range = rangeOf([0, ...lows, ...highs]);
  if (!isRatio) return linearAxis(range);
  return { ...range, ticks: roundRatios(range).map((ratio) => ({ value: Math.log(ratio), text: roundText(ratio) })) };
}

/**
 * Return the axis of a curve, and in `positions` the coordinate of each knot on it. That is usually the knot's value.
 * Crowded knots are spaced evenly by their rank instead, and `isByRank` is then true.
 */
export function knotAxis(knots: readonly number[]): { axis: Axis; positions: readonly number[]; isByRank: boolean } {
  const gaps = knots.slice(1).map((knot, index) => knot - knots[index]!);
  const narrowHalf = gaps.sort((a, b) => a - b).slice(0, Math.ceil(gaps.length / 2));
  const narrowWidth = narrowHalf.reduce((sum, gap) => sum + gap, 0);
  if (narrowWidth >= CROWDED_SHARE * (knots.at(-1)! - knots[0]!)) {
    const smallestStep = knots.every(Number.isInteger) ? 1 : 0;
    return { axis: linearAxis(rangeOf(knots), smallestStep), positions: knots, isByRank: false };
  }
  const positions = [...knots.keys()];
  const ticks = knots.map((knot, index) => ({ value: index, text: roundText(knot) }));
  return { axis: { ...rangeOf(positions), ticks }, positions, isByRank: true };
}
