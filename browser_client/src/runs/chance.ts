/**
 * Tells a clear difference between two scores from one that chance explains (Newcombe 1998, method 10).
 * Mirrors agents/core/views/chance.py.
 */
import { AXIS_MARGINS, FEWEST_EXAMPLES } from '../schemas/generated/results';
import { lowestMerit } from './clearly_worse';
import { sum } from './statistics';

export type Verdict = 'gain' | 'loss' | 'unclear';
/** How a score varies between samples of examples. Null if that is unknown, as for a mean of own code. */
export type Spread = 'share' | 'r2' | 'loss' | null;

export const NO_CLEAR_CHANGE = 'no clear change';

/** Return how far two scores on this many examples can differ by chance, or null if that is unknown. */
export function chanceMargin(spread: Spread, first: number, second: number, examples: number): number | null {
  if (spread === null || examples < 1) return null;
  const low = Math.min(first, second);
  const high = Math.max(first, second);
  // 1 - R² is a mean squared error.
  if (spread === 'r2') return chanceMargin('loss', 1 - high, 1 - low, examples);
  const width = (merit: number, criterion: string): number => merit - lowestMerit(merit, criterion, examples);
  if (spread === 'share') {
    // The interval above a share is the one below its complement.
    const margin = Math.hypot(width(high, 'accuracy'), width(1 - low, 'accuracy'));
    // Half an example keeps rounding errors from deciding.
    return Math.max(margin, (FEWEST_EXAMPLES - 0.5) / examples);
  }
  return low < 0 ? null : Math.hypot(width(-low, 'loss'), width(-high, 'loss'));
}

/** Judge a change of a score. Return null without a known spread, or if `examples` is 0 because it is unknown. */
export function verdictOn(spread: Spread, before: number, after: number, examples: number): Verdict | null {
  // No model with a negative R² is better than always guessing the mean.
  if (spread === 'r2') [before, after] = [Math.max(0, before), Math.max(0, after)];
  const margin = chanceMargin(spread, before, after, examples);
  if (margin === null) return null;
  if (examples < FEWEST_EXAMPLES || Math.abs(after - before) <= margin) return 'unclear';
  const isBetter = spread === 'loss' ? after < before : after > before;
  return isBetter ? 'gain' : 'loss';
}

/** Return the difference of two values as `text` writes them, so that a reader's subtraction gives the same. */
export function shownChange({ text }: { text(value: number): string }, before: number, after: number): number {
  const shown = (value: number): number => parseFloat(text(value)) / (text(value).endsWith('%') ? 100 : 1);
  return shown(after) - shown(before);
}

/** Return on how many examples a share would be as exact as an unweighted mean over classes of these sizes. */
export function examplesOfMean(sizes: readonly number[]): number {
  if (sizes.length === 0) return 0;
  return Math.round(sizes.length ** 2 / sum(sizes.map((size) => 1 / size)));
}

/** Return the values that the axis of a curve near `value` has to include, so that noise looks small. */
export function leastRange(spread: Spread, value: number | undefined, examples: number): number[] {
  if (value === undefined) return [];
  const margin = chanceMargin(spread, value, value, examples);
  if (margin === null) return [];
  const span = AXIS_MARGINS * margin;
  const ceiling = spread === 'loss' ? Infinity : 1;
  // At an end of the scale, the range moves inwards instead of shrinking.
  const centredTop = Math.max(span, value + span / 2);
  const top = Math.min(ceiling, centredTop);
  return [Math.max(0, top - span), top];
}
