import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import { TableSchema } from '../../src/schemas/generated/tables';
import { readCsv } from '../../src/tables/csv_rows';
import { type Column, encodeCell, encodeRows } from '../../src/tables/encode';
import { vectors } from '../vectors';

interface TableVectors {
  readonly cells: readonly {
    readonly column: Column;
    readonly decimal: '.' | ',';
    readonly day_first: boolean;
    /** The values that each cell becomes, or null if it is missing or not of the column's type. */
    readonly values: Readonly<Record<string, readonly number[] | null>>;
  }[];
  readonly file: {
    readonly text: string;
    readonly schema: unknown;
    readonly scaling: { readonly mean: readonly number[]; readonly deviation: readonly number[] };
    readonly values: readonly (readonly number[])[];
    readonly labels: readonly string[];
  };
}
const { cells, file } = vectors<TableVectors>('tables');

describe('the browser encodes as data/tables/encode.py does', () => {
  test.each(cells)('cells of type $column.type with the decimal sign $decimal', (expected) => {
    const { decimal, day_first, values } = expected;
    const column = { gap_codes: [], ...expected.column };
    const encoded = Object.keys(values).map((cell) => {
      const found = encodeCell(column, cell, { decimal, dayFirst: day_first }).map(Math.fround);
      return [cell, found.some(Number.isNaN) ? null : found];
    });
    expect(Object.fromEntries(encoded)).toEqual(values);
  });

  test('a code for a missing value', () => {
    const column: Column = {
      type: 'number',
      name: 'a',
      low: 1,
      high: 9,
      gap: 5,
      flag: true,
      width: 1,
      unit: '',
      gap_codes: [-9],
      bounds: false,
    };
    expect([...encodeRows({ columns: [column] }, [['-9.0'], ['9']], null).data]).toEqual([5, 9]);
  });

  test('a file, with missing values, unknown words and standardised values', () => {
    const schema = parseJson(JSON.stringify(file.schema), TableSchema, 'schema');
    const { rows, problem } = readCsv('people.csv', new TextEncoder().encode(file.text), schema);
    expect(problem).toBe('');
    expect(rows.map(({ label }) => label)).toEqual(file.labels);
    const { data } = encodeRows(
      schema,
      rows.map((row) => row.cells),
      file.scaling,
    );
    expect([...data]).toEqual(file.values.flat());
  });
});
