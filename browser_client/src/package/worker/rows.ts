/** Converts the rows that a page gives, as cells by column name, into the vectors of a run that trains on a table. */
import { RunDataset } from '../../schemas/generated/tables';
import { encodeCell, encodeRows, isMissing, isRequired, widthOf } from '../../tables/encode';
import type { Field, Row } from '../api';
import type { RunSource } from './messages';
import { InputError } from './problems';

export const isRow = (example: unknown): example is Row =>
  typeof example === 'object' && example !== null && Object.getPrototypeOf(example) === Object.prototype;

type Schema = NonNullable<RunDataset['table']>;

function choicesOf(column: Schema['columns'][number]): Field['choices'] {
  if (column.type === 'category') return column.categories;
  if (column.type === 'yes-no') return ['yes', 'no'];
  return [];
}

export class Table {
  private constructor(
    private readonly schema: Schema,
    private readonly scaling: RunDataset['scaling'],
  ) {}

  /**
   * Return a run's table. It is null if there is none, or if a column holds lists of numbers, which no form asks for.
   */
  static of({ dataset }: RunSource): Table | null {
    const { table, scaling } = RunDataset(dataset, 'dataset');
    const hasLists = table?.columns.some((column) => column.type === 'number' && widthOf(column) > 1);
    return table && !hasLists ? new Table(table, scaling) : null;
  }

  get fields(): Field[] {
    return this.schema.columns.map((column) => ({
      name: column.name,
      type: column.type,
      required: isRequired(column),
      choices: choicesOf(column),
      unit: column.type === 'number' ? column.unit : '',
    }));
  }

  /** Return the standardised values of a row. `index` names the row in errors. Throws InputError. */
  vectorOf(row: Row, index: number): Float32Array {
    const cells = this.schema.columns.map((column) => {
      const cell = String(row[column.name] ?? '');
      // A missing value is wrong only in a required column. Any other cell encodes as NaN if it is unreadable.
      const isWrong = isMissing(column, cell) ? isRequired(column) : encodeCell(column, cell).some(Number.isNaN);
      // Even an optional column must be present, so that a misspelt name does not pass as a missing value.
      if (Object.hasOwn(row, column.name) && !isWrong) return cell;
      const hint = '`model.about.columns` describes a row. Give null for an unknown value that is not required.';
      throw new InputError('examples', `example ${index} needs a ${column.type} value for "${column.name}"`, hint);
    });
    return encodeRows(this.schema, [cells], this.scaling).data;
  }
}
