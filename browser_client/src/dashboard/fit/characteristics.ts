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
 * Return the cell that a description, such as that of one site, has in the table's line `pooled`. The line of the
 * pooled rows decides whether the cell is "n (%)" or "mean (SD)".
 *
 * A site may have described the column in the other way. A numeric column is counted like a category if it contains
 * both 0 and 1 and nothing else, which can hold at one site and not in the pooled rows, or the reverse.
 */
export function characteristicText(pooled: Characteristic, description: RowsDescription): string {
  const { rows, lines } = description;
  if (rows === 0) return NONE;
  const ofColumn = lines.filter(({ column }) => column === pooled.column);
  const countOf = (wanted: string): number | undefined => ofColumn.find(({ level }) => level === wanted)?.rows;
  const meanLine = ofColumn.find(({ mean }) => mean !== null);
  if (pooled.mean === null) {
    const count = characteristicCount(pooled, description);
    return `${counted(count)} (${percent(count / rows, 1)})`;
  }
  if (meanLine !== undefined) return meanText(meanLine.mean!, meanLine.deviation ?? 0);
  // The table shows a mean, but the site has only zeros and ones, and has counted them.
  const ones = countOf('1');
  if (ones === undefined) return NONE;
  const filled = rows - (countOf(MISSING) ?? 0);
  const mean = ones / filled;
  // This is the sample standard deviation: the squared deviations of zeros and ones add up to ones * (1 - mean).
  return meanText(mean, Math.sqrt((ones * (1 - mean)) / (filled - 1)));
}

/** Return the rows that a description has in the table's line `pooled`: those with its level, or with a number. */
export function characteristicCount(pooled: Characteristic, { rows, lines }: RowsDescription): number {
  const ofColumn = lines.filter(({ column }) => column === pooled.column);
  const countOf = (wanted: string): number | undefined => ofColumn.find(({ level }) => level === wanted)?.rows;
  if (pooled.mean !== null) return rows - (countOf(MISSING) ?? 0);
  // A site with only zeros or only ones has sent a mean instead, which is its share of ones.
  const meanLine = ofColumn.find(({ mean }) => mean !== null);
  const ones = meanLine && pooled.level !== MISSING ? Math.round(Math.abs(meanLine.mean!) * meanLine.rows) : 0;
  return countOf(pooled.level) ?? ones;
}
