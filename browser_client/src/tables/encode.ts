/**
 * Converts the cells of a table's row into the vector that a model takes, as data/preparing/table_vectors.py does.
 * A category becomes one-hot values, with a last one for unknown words. A missing value becomes all zeros in a
 * category, and the number `column.gap` in other columns.
 */
import { MISSING_MARKS, NO, NO_VALUE, type Scaling, type TableSchema, YES } from '../schemas/generated/tables';
import type { Rows } from '../training/shards';
import { daysOf, MS_PER_DAY, timeOf } from './dates';
import { type Notation, numberOf, PLAIN, withoutBound, withoutUnit } from './notation';

export type Column = TableSchema['columns'][number];

/**
 * Return how many values of an example a column has. A number column has more than one only if it stands for an array
 * from an NPZ file.
 */
export function widthOf(column: Column): number {
  if (column.type === 'category') return column.categories.length + 1;
  return column.type === 'number' ? column.width : 1;
}

/** Return whether a row must have a value in this column, because the schema does not replace missing ones. */
export const isRequired = (column: Column): boolean => column.type !== 'category' && column.gap === null;

/**
 * Trim a text, remove zero-width spaces, and normalise its characters. Japanese and Chinese keyboards write wide forms
 * of ASCII characters, whose codes are higher by 0xfee0.
 */
export const plain = (text: string): string =>
  text
    .replace(/[\uff01-\uff5e]/g, (wide) => String.fromCharCode(wide.charCodeAt(0) - 0xfee0))
    .replace(/[\u200b\ufeff]/g, '')
    .normalize('NFC')
    .trim();

const DASHES = /^(-|--|–|—)$/;

/** Return whether a mark such as `na` is a category. Beside a listed `-`, all dashes are words. */
function listsMark(categories: readonly string[], mark: string): boolean {
  if (DASHES.test(mark)) return categories.some((category) => DASHES.test(category));
  return mark !== '' && categories.some((category) => category.toLowerCase() === mark);
}

/** Return whether days since 1970 lie in the year 1 or 9999, which databases write for "no start" and "no end". */
const isOpenDate = (days: number | null): boolean => days !== null && (days < -718_797 || days >= 2_932_532);

/** Return whether a cell is empty or has a mark for a missing value. */
export function isMissing(column: Column, cell: string, notation: Notation = PLAIN): boolean {
  if (column.type === 'number') {
    // Some tables mark a missing value with a number such as -999.
    const value = numberOf(withoutUnit(plain(cell), column.unit), notation.decimal);
    if (value !== null && column.gap_codes.includes(value)) return true;
  }
  if (column.type === 'date' && isOpenDate(daysOf(plain(cell), notation.dayFirst))) return true;
  const word = plain(cell).toLowerCase();
  if (column.type === 'category' && listsMark(column.categories, word)) return false;
  if (MISSING_MARKS.includes(word)) return true;
  // `MISSING_MARKS` mark a missing value in any column, but a word in `NO_VALUE` can be the name of a real category.
  return column.type !== 'category' && NO_VALUE.includes(word);
}

/**
 * Return the values that a cell becomes, before they are standardised. Except in a category, the value is NaN if the
 * cell is missing, or if it is not of the column's type.
 */
export function encodeCell(column: Column, cell: string, notation: Notation = PLAIN): readonly number[] {
  const text = plain(cell);
  if (column.type === 'category') {
    const category = isMissing(column, cell) ? null : categoryOf(column.categories, text, notation);
    return Array.from({ length: widthOf(column) }, (_, index) => (index === category ? 1 : 0));
  }
  if (isMissing(column, cell, notation)) return [NaN];
  return [valueOf(column, text, notation) ?? NaN];
}

/** Return a word with plain spaces and dashes. */
const spelling = (word: string): string => word.replace(/\s+/g, ' ').replace(/[‐‑–—−]/g, '-');

/** Return a key that is equal for the spellings of a category. It ignores case and a final full stop, and 1.0 is 1. */
function categoryKey(word: string, notation: Notation): string {
  const withPoint = notation.decimal === ',' ? word.replace(/^(-?\d+),(\d+)$/, '$1.$2') : word;
  return spelling(withPoint)
    .replace(/^(-?\d+)\.0+$/, '$1')
    .replace(/([^.])\.$/, '$1')
    .toLowerCase();
}

/**
 * Return the index of a word's category. A word with several listed spellings, such as AA and Aa, must match one of
 * them. An unknown word gets `categories.length`, the index of the extra one-hot value.
 */
export function categoryOf(categories: readonly string[], word: string, notation: Notation = PLAIN): number {
  const exact = categories.indexOf(word);
  if (exact >= 0) return exact;
  const keys = categories.map((category) => categoryKey(category, notation));
  const key = categoryKey(word, notation);
  const isListedOnce = keys.indexOf(key) === keys.lastIndexOf(key);
  const similar = isListedOnce ? keys.indexOf(key) : categories.map(spelling).indexOf(spelling(word));
  return similar >= 0 ? similar : categories.length;
}

/** Parse a number with the unit of its column or label, or return null. */
export function amountOf(column: { unit: string; bounds: boolean }, text: string, notation: Notation): number | null {
  return numberOf(withoutUnit(column.bounds ? withoutBound(text) : text, column.unit), notation.decimal);
}

/** Parse a cell, or return null if it is not of the column's type. A date becomes the days since `column.first`. */
function valueOf(column: Exclude<Column, { type: 'category' }>, text: string, notation: Notation): number | null {
  if (column.type === 'number') return amountOf(column, text, notation);
  if (column.type === 'yes-no') {
    const word = text.toLowerCase();
    const number = numberOf(text, notation.decimal);
    if (YES.includes(word) || number === 1) return 1;
    if (NO.includes(word) || number === 0) return 0;
    return null;
  }
  const days = daysOf(text, notation.dayFirst, column.last);
  return days === null ? null : days - timeOf(column.first) / MS_PER_DAY;
}

/**
 * Return rows of cells as standardised examples. Missing values are replaced as the schema says. They are NaN if it
 * does not say how.
 */
export function encodeRows(
  { columns }: Pick<TableSchema, 'columns'>,
  rows: readonly (readonly string[])[],
  scaling: Pick<Scaling, 'mean' | 'deviation'> | null,
  notation: Notation = PLAIN,
): Rows<Float32Array<ArrayBuffer>> {
  const size = columns.reduce((sum, column) => sum + widthOf(column), 0);
  const data = new Float32Array(rows.length * size);
  for (const [index, row] of rows.entries()) {
    const values = columns.flatMap((column, position) => {
      const encoded = encodeCell(column, row[position]!, notation);
      if (column.type === 'category') return encoded;
      const replacement = column.gap ?? NaN;
      return encoded.map((value) => (Number.isNaN(value) ? replacement : value));
    });
    // Round to float32 before the standardisation, as Python's datasets do, so that both get the same values.
    data.set(values.map(Math.fround), index * size);
  }
  if (scaling !== null) {
    data.forEach((value, index) => {
      data[index] = (value - scaling.mean[index % size]!) / scaling.deviation[index % size]!;
    });
  }
  return { count: rows.length, size, data };
}
