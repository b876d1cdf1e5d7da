/** Read the rows of a CSV file whose columns a run's table has, too. */
import Papa from 'papaparse';
import type { TableSchema } from '../schemas/generated/tables';
import { decodeFile } from '../texts/encode';
import { findDayFirst, MS_PER_DAY, timeOf } from './dates';
import { categoryOf, type Column, encodeCell, isGap, isRequired, plain } from './encode';
import { findDecimal, type Notation, numberOf, withoutUnit } from './notation';

/** A row in the notation of this page. The label is empty if the file has none. */
export interface LabelledRow {
  readonly cells: readonly string[];
  readonly label: string;
}

export interface CsvRows {
  readonly rows: readonly LabelledRow[];
  /** Which rows were left out and why, and which words the model does not know. */
  readonly problem: string;
}

/** Rows in which the header is looked for. Spreadsheets have titles above it. */
const HEADER_ROWS = 20;

export function readCsv(name: string, bytes: Uint8Array, schema: TableSchema): CsvRows {
  const { columns, label } = schema;
  const lines = Papa.parse<string[]>(decodeFile(bytes)).data.map((row) => row.map(plain));
  const names = columns.map((column) => column.name);
  const header = lines.slice(0, HEADER_ROWS).findIndex((row) => names.every((column) => positionOf(column, row) >= 0));
  if (header < 0) {
    const missing = names.find((column) => positionOf(column, lines[0] ?? []) < 0);
    return { rows: [], problem: `${name} has no column “${missing}”. It needs the columns ${names.join(', ')}.` };
  }
  const columnAt = (column: string): readonly string[] => {
    const at = positionOf(column, lines[header]!);
    return lines.map((row) => row[at] ?? '');
  };
  const cells = names.map(columnAt);
  const labels = columnAt(label.name);
  const ofType = (type: Column['type']): readonly string[] =>
    columns.flatMap((column, at) => {
      const unit = column.type === 'number' ? column.unit : '';
      return column.type === type ? cells[at]!.slice(header + 1).map((cell) => withoutUnit(cell, unit)) : [];
    });
  const decimal = findDecimal(ofType('number'), schema.decimal);
  if (decimal === null) {
    return { rows: [], problem: `${name} has numbers with a decimal point and others with a decimal comma.` };
  }
  const notation = { decimal, dayFirst: findDayFirst(ofType('date'), schema.day_first) };
  const rows: LabelledRow[] = [];
  const problems: string[] = [];
  const unknown = new Set<string>();
  for (let line = header + 1; line < lines.length; line++) {
    if (lines[line]!.every((cell) => cell === '')) continue;
    const row = columns.map((column, at) => plainCell(column, cells[at]![line]!, notation));
    const gap = columns.findIndex((column, at) => row[at] === '' && isRequired(column));
    if (gap >= 0) {
      problems.push(`row ${line + 1} has ${quoted(cells[gap]![line]!)} in the column ${names[gap]}`);
      continue;
    }
    const truth = labels[line]!;
    const quantity = label.type === 'classes' ? null : numberOf(withoutUnit(truth, label.unit), decimal);
    rows.push({ cells: row, label: label.type === 'classes' ? truth : String(quantity ?? '') });
    for (const [at, column] of columns.entries()) {
      if (column.type === 'category' && row[at] !== '' && !column.categories.includes(row[at]!)) {
        unknown.add(`${quoted(row[at]!)} in the column ${column.name}`);
      }
    }
  }
  return { rows, problem: [leftOut(name, problems), unknownWords(unknown)].filter(Boolean).join(' ') };
}

/** Return the index of a column in a header, or -1. Its name may differ in case and blanks. */
function positionOf(name: string, header: readonly string[]): number {
  const exact = header.indexOf(name);
  const folded = (text: string): string => text.toLowerCase().replace(/\s+/g, '');
  return exact >= 0 ? exact : header.findIndex((cell) => folded(cell) === folded(name));
}

const leftOut = (name: string, problems: readonly string[]): string =>
  problems.length === 0
    ? ''
    : `${problems.length === 1 ? 'A row' : `${problems.length} rows`} of ${name} cannot be used: ${problems[0]}.`;

const unknownWords = (words: ReadonlySet<string>): string =>
  words.size === 0 ? '' : `The model does not know ${[...words].slice(0, 3).join(', ')}. Such words count as “other”.`;

/** Characters of a cell to show in a message. A cell can contain a whole text. */
const SHOWN_CHARACTERS = 40;

function quoted(cell: string): string {
  if (cell === '') return 'nothing';
  return `“${cell.length > SHOWN_CHARACTERS ? `${cell.slice(0, SHOWN_CHARACTERS - 1)}…` : cell}”`;
}

/** Return a cell in the notation of this page, or an empty text if it is missing or not of the column's type. */
function plainCell(column: Column, cell: string, notation: Notation): string {
  if (isGap(column, cell, notation)) return '';
  if (column.type === 'category') return column.categories[categoryOf(column.categories, cell)] ?? cell;
  const [value] = encodeCell(column, cell, notation) as readonly [number];
  if (Number.isNaN(value)) return '';
  if (column.type === 'number') return String(value);
  if (column.type === 'yes-no') return value === 1 ? 'yes' : 'no';
  const time = new Date(Math.round(timeOf(column.first) + value * MS_PER_DAY)).toISOString();
  return time.endsWith('T00:00:00.000Z') ? time.slice(0, -14) : time.slice(0, -5).replace('T', ' ');
}
