/** Format estimates, ratios and p-values as journals print them. */
import type { Effect } from '../../schemas/generated/results';
import { NONE } from '../format';

/** Journals write a smaller p-value as "<0.001". */
const SMALLEST_P = 0.001;
/** Outside these sizes, a number has too many zeros to count, and gets an exponent. */
const SMALLEST_PLAIN = 1e-6;
const LARGEST_PLAIN = 1e9;
const USUAL_DIGITS = 3;
/** The most significant digits to show. Python writes the knots of fitted curves with 10, to hide rounding errors. */
const MOST_DIGITS = 10;

/** Ratios from this one up to 1 get fixed decimals. Two decimals could misstate a smaller one by more than 10%. */
const SMALLEST_FRACTION = 0.05;

const isFraction = (ratio: number): boolean => ratio >= SMALLEST_FRACTION && ratio < 1;
const withMinus = (text: string): string => text.replaceAll('-', '−');
function needsExponent(size: number): boolean {
  return size > 0 && (size < SMALLEST_PLAIN || size >= LARGEST_PLAIN);
}

/** Format a number with this many significant digits, but keep all digits before the point: "0.120", "18,608". */
export function numberText(value: number, digits = USUAL_DIGITS): string {
  if (value === 0) return '0';
  if (value === Infinity) return '∞';
  if (needsExponent(Math.abs(value))) return withMinus(value.toExponential(USUAL_DIGITS - 1));
  const shown = Math.max(digits, Math.abs(value).toFixed(0).length);
  return withMinus(value.toLocaleString('en', { minimumSignificantDigits: shown, maximumSignificantDigits: shown }));
}

/** Format a round number, such as the tick of an axis, without zeros at its end. */
export function roundText(value: number): string {
  const rounded = Number(value.toPrecision(MOST_DIGITS));
  if (needsExponent(Math.abs(value))) return withMinus(rounded.toExponential());
  return withMinus(rounded.toLocaleString('en', { maximumSignificantDigits: MOST_DIGITS }));
}

export function pText(p: number | null): string {
  if (p === null) return NONE;
  return p < SMALLEST_P ? `<${SMALLEST_P}` : p.toFixed(3);
}

/**
 * Format a regression coefficient and its confidence interval. With `isRatio`, format their exponentials, such as an
 * odds ratio, with enough digits to tell the two limits apart.
 */
export function effectTexts({ estimate, low, high }: Effect, isRatio: boolean): { value: string; interval: string } {
  // Near 1, a ratio's interval is about as wide as `high - low`. Count the digit before the point, and the decimals
  // down to the second digit of that width. A width of 0.004 thus needs 5 digits: "1.0012 to 1.0052".
  const needed = high > low ? 2 - Math.floor(Math.log10(high - low)) : 0;
  const digits = Math.min(MOST_DIGITS, Math.max(USUAL_DIGITS, needed));
  // Give 0.98 as many decimals as 1.02.
  const ratioText = (ratio: number): string =>
    isFraction(ratio) ? ratio.toFixed(digits - 1) : numberText(ratio, digits);
  const text = (value: number): string => (isRatio ? ratioText(Math.exp(value)) : numberText(value));
  return { value: text(estimate), interval: `${text(low)} to ${text(high)}` };
}
