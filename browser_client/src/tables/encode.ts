/**
 * Converts the cells of a table's row into the vector that a model takes, as data/tables/encode.py does. A category
 * becomes one-hot values, with a last one for unknown words. A "gap" is a missing value, which `column.gap` replaces.
 */
import { GAPS, NO, NO_VALUE, type Scaling, type TableSchema, YES } from '../schemas/generated/tables';
import type { Rows } from '../training/shards';
import { daysOf, MS_PER_DAY, timeOf } from './dates';
import { type Notation, numberOf, PLAIN, withoutUnit } from './notation';

export type Column = TableSchema['columns'][number];

/** Return how many values of an example a column has. */
export function widthOf(column: Column): number {
  if (column.type === 'category') return column.categories.length + 1;
  return column.type === 'number' ? column.width : 1;
}

/** Return whether a row must have a value in this column, because the schema does not replace missing ones. */
export const isRequired = (column: Column): boolean => column.type !== 'category' && column.gap === null;

/**
 * Return a text without blanks at its ends, in the usual form of each character. Japanese and Chinese keyboards write
 * wide forms of ASCII characters.
 */
export const plain = (text: string): string =>
  text
    .replace(/[\uff01-\uff5e]/g, (wide) => String.fromCharCode(wide.charCodeAt(0) - 0xfee0))
    .replace(/[\u200b\ufeff]/g, '')
    .normalize('NFC')
    .trim();

/** Return whether a cell is empty or has a mark for a missing value. */
export function isGap(column: Column, cell: string, notation: Notation = PLAIN): boolean {
  if (column.type === 'number') {
    // Some tables mark a gap with a number such as -999.
    const value = valueOf(column, plain(cell), notation);
    if (value !== null && column.gap_codes.includes(value)) return true;
  }
  const word = plain(cell).toLowerCase();
  if (GAPS.includes(word)) return true;
  // These words could also be the names of categories.
  return column.type !== 'category' && NO_VALUE.includes(word);
}

/**
 * Return the values that a cell becomes, before they are standardised. The value is NaN if the cell is missing, or if it
 * is not of the column's type.
 */
export function encodeCell(column: Column, cell: string, notation: Notation = PLAIN): readonly number[] {
  const text = plain(cell);
  if (column.type === 'category') {
    const category = isGap(column, cell) ? null : categoryOf(column.categories, text);
    return Array.from({ length: widthOf(column) }, (_, index) => (index === category ? 1 : 0));
  }
  if (isGap(column, cell, notation)) return [NaN];
  return [valueOf(column, text, notation) ?? NaN];
}

/** Return a word in lower case, without a full stop at its end. */
const categoryKey = (word: string): string => word.replace(/([^.])\.$/, '$1').toLowerCase();

/** Return the index of a word's category, or the number of categories if it is none of them. */
export function categoryOf(categories: readonly string[], word: string): number {
  const exact = categories.indexOf(word);
  if (exact >= 0) return exact;
  const similar = categories.map(categoryKey).lastIndexOf(categoryKey(word));
  return similar >= 0 ? similar : categories.length;
}

function valueOf(column: Exclude<Column, { type: 'category' }>, text: string, notation: Notation): number | null {
  if (column.type === 'number') return numberOf(withoutUnit(text, column.unit), notation.decimal);
  if (column.type === 'yes-no') {
    const word = text.toLowerCase();
    if ([...YES, '1', '1.0'].includes(word)) return 1;
    if ([...NO, '0', '0.0'].includes(word)) return 0;
    return null;
  }
  const days = daysOf(text, notation.dayFirst);
  return days === null ? null : days - timeOf(column.first) / MS_PER_DAY;
}

/**
 * Return rows of cells as standardised examples. Missing values are replaced as the schema says. They are NaN if it does
 * not say how.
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
    // Datasets store the values as float32, and are standardised afterwards.
    data.set(values.map(Math.fround), index * size);
  }
  if (scaling !== null) {
    data.forEach((value, index) => {
      data[index] = (value - scaling.mean[index % size]!) / scaling.deviation[index % size]!;
    });
  }
  return { count: rows.length, size, data };
}
