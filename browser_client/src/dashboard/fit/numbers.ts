/** Format estimates, ratios and p-values as journals print them. */
import type { Effect } from '../../schemas/generated/results';
import { NONE } from '../format';

/** Journals write a smaller p-value as "<0.001". */
const SMALLEST_P = 0.001;
/** Outside these sizes, a number has too many zeros to count, and gets an exponent. */
const SMALLEST_PLAIN = 1e-6;
const LARGEST_PLAIN = 1e9;
const USUAL_DIGITS = 3;
/** Most significant digits. Python writes a knot with so many, which hides the rounding errors of a float. */
const MOST_DIGITS = 10;

/** A smaller ratio would be off by more than a tenth with two decimals. */
const SMALLEST_FRACTION = 0.05;

const isFraction = (ratio: number): boolean => ratio >= SMALLEST_FRACTION && ratio < 1;
const withMinus = (text: string): string => text.replaceAll('-', '−');
function needsExponent(size: number): boolean {
  return size > 0 && (size < SMALLEST_PLAIN || size >= LARGEST_PLAIN);
}

/** Format a number with so many significant digits, but keep all digits before the point: "0.120", "18,608". */
export function numberText(value: number, digits = USUAL_DIGITS): string {
  if (value === 0) return '0';
  if (value === Infinity) return '∞';
  if (needsExponent(Math.abs(value))) return withMinus(value.toExponential(USUAL_DIGITS - 1));
  const shown = Math.max(digits, Math.abs(value).toFixed(0).length);
  return withMinus(value.toLocaleString('en', { minimumSignificantDigits: shown, maximumSignificantDigits: shown }));
}

/** Format a round number, such as a tick or a knot, without zeros at its end. */
export function roundText(value: number): string {
  const rounded = Number(value.toPrecision(MOST_DIGITS));
  if (needsExponent(Math.abs(value))) return withMinus(rounded.toExponential());
  return withMinus(rounded.toLocaleString('en', { maximumSignificantDigits: MOST_DIGITS }));
}

export function pText(p: number | null): string {
  if (p === null) return NONE;
  return p < SMALLEST_P ? `<${SMALLEST_P}` : p.toFixed(3);
}

/** Format an effect or its ratio, and the interval. A ratio gets the digits that tell its limits apart. */
export function effectTexts({ estimate, low, high }: Effect, isRatio: boolean): { value: string; interval: string } {
  // Show the digit before the point, and the decimals down to the second digit of the interval's width.
  const needed = high > low ? 2 - Math.floor(Math.log10(high - low)) : 0;
  const digits = Math.min(MOST_DIGITS, Math.max(USUAL_DIGITS, needed));
  // Give 0.98 as many decimals as 1.02.
  const ratioText = (ratio: number): string =>
    isFraction(ratio) ? ratio.toFixed(digits - 1) : numberText(ratio, digits);
  const text = (value: number): string => (isRatio ? ratioText(Math.exp(value)) : numberText(value));
  return { value: text(estimate), interval: `${text(low)} to ${text(high)}` };
}
