/**
 * Reads a CSV file that a person adds to the dashboard as their own examples, for a run that trains on a table.
 *
 * The run's schema names the columns. The file may have its own notation, such as decimal commas or the day before the
 * month. Cells are returned in the plain notation: `1234.5`, `2024-12-31`, `yes` or `no`, and empty for a missing
 * value.
 */
import Papa from 'papaparse';
import type { TableSchema } from '../schemas/generated/tables';
import { decodeFile } from '../texts/decode';
import { findDayFirst, MS_PER_DAY, timeOf } from './dates';
import { amountOf, categoryOf, type Column, encodeCell, isMissing, isRequired, plain as normalised } from './encode';
import { findDecimal, type Notation, withoutUnit } from './notation';

/** A row in the plain notation, in the order of the schema's columns. */
export interface LabelledRow {
  readonly cells: readonly string[];
  /** It is null if the file has no label column, and empty if the cell is empty or lacks a number. */
  readonly label: string | null;
}

export interface CsvRows {
  readonly rows: readonly LabelledRow[];
  /** Which rows were left out and why, and which categories the model does not know. */
  readonly problem: string;
}

/** Rows in which the header is looked for. Spreadsheets have titles above it. */
const HEADER_ROWS = 20;

/** Return the usable rows of a file. `name` is the name of the file, for messages. */
export function readCsv(name: string, bytes: Uint8Array, schema: TableSchema): CsvRows {
  const { columns, label } = schema;
  const text = decodeFile(bytes);
  if (text === null) return { rows: [], problem: `${name} is not UTF-8. In Excel, save it as “CSV UTF-8”.` };
  const lines = Papa.parse<string[]>(text).data.map((row) => row.map(normalised));
  const names = columns.map((column) => column.name);
  const hasAllColumns = (row: readonly string[]): boolean => names.every((column) => positionOf(column, row) >= 0);
  const headerIndex = lines.slice(0, HEADER_ROWS).findIndex(hasAllColumns);
  if (headerIndex < 0) {
    const missing = names.find((column) => positionOf(column, lines[0] ?? []) < 0);
    return { rows: [], problem: `${name} has no column “${missing}”. It needs the columns ${names.join(', ')}.` };
  }
  const columnAt = (column: string): readonly string[] => {
    const position = positionOf(column, lines[headerIndex]!);
    return lines.map((row) => row[position] ?? '');
  };
  const cellsByColumn = names.map(columnAt);
  const labels = positionOf(label.name, lines[headerIndex]!) < 0 ? null : columnAt(label.name);
  const belowHeader = cellsByColumn.map((ofColumn) => ofColumn.slice(headerIndex + 1));
  const notation = findNotation(schema, belowHeader);
  if (notation === null) {
    return { rows: [], problem: `${name} has numbers with a decimal point and others with a decimal comma.` };
  }

  const rows: LabelledRow[] = [];
  const problems: string[] = [];
  const unknown = new Set<string>();
  for (let line = headerIndex + 1; line < lines.length; line++) {
    if (lines[line]!.every((cell) => cell === '')) continue;
    const row = columns.map((column, index) => plainCell(column, cellsByColumn[index]![line]!, notation));
    const missingAt = columns.findIndex((column, index) => row[index] === '' && isRequired(column));
    if (missingAt >= 0) {
      problems.push(
        `row ${line + 1} has ${quoted(cellsByColumn[missingAt]![line]!)} in the column ${names[missingAt]}`,
      );
      continue;
    }
    rows.push({ cells: row, label: labels && plainLabel(label, labels[line]!, notation) });
    for (const [index, column] of columns.entries()) {
      if (column.type === 'category' && row[index] !== '' && !column.categories.includes(row[index]!)) {
        unknown.add(`${quoted(row[index]!)} in the column ${column.name}`);
      }
    }
  }
  return { rows, problem: [leftOut(name, problems), unknownWords(unknown)].filter(Boolean).join(' ') };
}

/**
 * Infer the decimal sign and the order of dates from the cells, with the schema's as defaults. Return null if the
 * numbers have both decimal signs.
 */
function findNotation(schema: TableSchema, cellsByColumn: readonly (readonly string[])[]): Notation | null {
  const ofType = (type: Column['type']): readonly string[] =>
    schema.columns.flatMap((column, index) => {
      if (column.type !== type) return [];
      const unit = column.type === 'number' ? column.unit : '';
      return cellsByColumn[index]!.map((cell) => withoutUnit(cell, unit));
    });
  const decimal = findDecimal(ofType('number'), schema.decimal);
  if (decimal === null) return null;
  return { decimal, dayFirst: findDayFirst(ofType('date'), schema.day_first) };
}

/** Return a class label unchanged, and a numeric label as a plain number, or as an empty text if it is not a number. */
function plainLabel(label: TableSchema['label'], cell: string, notation: Notation): string {
  if (label.type === 'classes') return cell;
  const target = amountOf(label, cell, notation);
  return String(target ?? '');
}

/** Return the index of a column in a header, or -1. Its name may differ in case and blanks. */
function positionOf(name: string, header: readonly string[]): number {
  const exact = header.indexOf(name);
  const folded = (text: string): string => text.toLowerCase().replace(/\s+/g, '');
  return exact >= 0 ? exact : header.findIndex((cell) => folded(cell) === folded(name));
}

function leftOut(name: string, problems: readonly string[]): string {
  if (problems.length === 0) return '';
  const rows = problems.length === 1 ? 'A row' : `${problems.length} rows`;
  return `${rows} of ${name} cannot be used: ${problems[0]}.`;
}

function unknownWords(words: ReadonlySet<string>): string {
  if (words.size === 0) return '';
  const firstFew = [...words].slice(0, 3).join(', ');
  return `The model does not know ${firstFew}. Such words count as “other”.`;
}

/** Characters of a cell to show in a message. A cell can contain a whole text. */
const SHOWN_CHARACTERS = 40;

function quoted(cell: string): string {
  if (cell === '') return 'nothing';
  if (cell.length > SHOWN_CHARACTERS) return `“${cell.slice(0, SHOWN_CHARACTERS - 1)}…”`;
  return `“${cell}”`;
}

/** Return a cell in the plain notation, or an empty text if it marks a missing value or is not of the column's type. */
function plainCell(column: Column, cell: string, notation: Notation): string {
  if (isMissing(column, cell, notation)) return '';
  // A known category gets the schema's spelling. An unknown one stays as it is.
  if (column.type === 'category') return column.categories[categoryOf(column.categories, cell)] ?? cell;
  // Every other type is encoded as a single number, which is NaN if the cell cannot be read.
  const [value] = encodeCell(column, cell, notation) as readonly [number];
  if (Number.isNaN(value)) return '';
  if (column.type === 'number') return String(value);
  if (column.type === 'yes-no') return value === 1 ? 'yes' : 'no';
  // A date is encoded as the days since the first date of its column.
  const time = new Date(Math.round(timeOf(column.first) + value * MS_PER_DAY)).toISOString();
  const midnight = 'T00:00:00.000Z';
  if (time.endsWith(midnight)) return time.slice(0, -midnight.length);
  return time.slice(0, -'.000Z'.length).replace('T', ' ');
}
