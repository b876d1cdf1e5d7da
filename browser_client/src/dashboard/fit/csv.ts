/**
 * Writes the coefficients of a fitted model as CSV. The file must equal the one that
 * fedbus/statistics/fit_tables.py writes, so numbers are formatted as in Python.
 */
import type { Effect, FitResult } from '../../schemas/generated/results';
import { textCell } from '../../tables/text_cell';
import { warningsOf } from './notes';

export const INTERCEPT = '(intercept)';
const TEXT_COLUMNS = ['outcome', 'column', 'level', 'reference', 'unit'];
const NUMBER_COLUMNS = ['estimate', 'standard_error', 'ci_low', 'ci_high', 'p_value'];
/** `Math.exp` overflows a little above this argument, so the ratio of a larger coefficient is written as infinite. */
const LARGEST_EXPONENT = 700;
/** Python writes a float outside these sizes with an exponent. */
const SMALLEST_PLAIN = 1e-4;
const LARGEST_PLAIN = 1e16;

/** Return a header, and a row for each effect. */
export function coefficientsCsv(result: FitResult): string {
  const ratio = result.ratio.replaceAll(' ', '_');
  const ratioColumns = ratio === '' ? [] : [ratio, `${ratio}_low`, `${ratio}_high`];
  const warning = warningsOf(result).join(' ');
  const head = [...TEXT_COLUMNS, ...NUMBER_COLUMNS, ...ratioColumns, ...(warning ? ['warning'] : [])].map(textCell);
  const lastCells = warning ? [textCell(warning)] : [];
  const rows = result.effects.map((effect) => [...cellsOf(effect, ratio !== ''), ...lastCells]);
  return [head, ...rows].map((cells) => `${cells.join(',')}\n`).join('');
}

function cellsOf(effect: Effect, hasRatio: boolean): string[] {
  const { estimate, low, high } = effect;
  const texts = [effect.outcome, effect.column || INTERCEPT, effect.level, effect.reference, effect.unit];
  const numbers = [estimate, effect.standard_error, low, high, effect.p_value];
  if (hasRatio) numbers.push(...[estimate, low, high].map(ratioOf));
  return [...texts.map(textCell), ...numbers.map(numberCell)];
}

const ratioOf = (logarithm: number): number => (logarithm < LARGEST_EXPONENT ? Math.exp(logarithm) : Infinity);

/** Format a number as Python writes a float: `inf`, `2.0`, or `1e-05` with at least two digits in the exponent. */
function numberCell(value: number | null): string {
  if (value === null) return '';
  if (value === Infinity) return 'inf';
  const size = Math.abs(value);
  const hasExponent = size > 0 && (size < SMALLEST_PLAIN || size >= LARGEST_PLAIN);
  if (hasExponent) return value.toExponential().replace(/e-(\d)$/, 'e-0$1');
  return Number.isInteger(value) ? value.toFixed(1) : String(value);
}
