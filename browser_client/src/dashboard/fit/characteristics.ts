/**
 * Formats the cells of a paper's Table 1, which describes the rows that a model was fitted to. A description has a line
 * for each numeric column, with its mean, and a line for each level of a categorical column, with its count.
 */
import type { Characteristic, RowsDescription } from '../../schemas/generated/events';
import { MISSING } from '../../schemas/generated/results';
import { counted, NONE, percent } from '../format';
import { numberText } from './numbers';

const meanText = (mean: number, deviation: number): string => `${numberText(mean)} (${numberText(deviation)})`;

/**
 * Return "n (%)" or "mean (SD)" of some rows, whichever the line of the pooled rows has. A site may have described the
 * column in the other way, because only numbers that have both 0 and 1, and nothing else, are counted.
 */
export function characteristicText(pooled: Characteristic, { rows, lines }: RowsDescription): string {
  if (rows === 0) return NONE;
  const ofColumn = lines.filter(({ column }) => column === pooled.column);
  const countOf = (wanted: string): number | undefined => ofColumn.find(({ level }) => level === wanted)?.rows;
  const numbers = ofColumn.find(({ mean }) => mean !== null);
  if (pooled.mean === null) {
    // The table shows a count. If the site has given a mean of zeros or ones instead, that is the share of ones.
    const ones = numbers && pooled.level !== MISSING ? Math.round(Math.abs(numbers.mean!) * numbers.rows) : 0;
    const count = countOf(pooled.level) ?? ones;
    return `${counted(count)} (${percent(count / rows, 1)})`;
  }
  if (numbers !== undefined) return meanText(numbers.mean!, numbers.deviation ?? 0);
  // The table shows a mean, but the site has only zeros and ones, and has counted them.
  const ones = countOf('1');
  if (ones === undefined) return NONE;
  const filled = rows - (countOf(MISSING) ?? 0);
  const mean = ones / filled;
  return meanText(mean, Math.sqrt((ones * (1 - mean)) / (filled - 1)));
}
