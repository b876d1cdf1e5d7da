import { expect, test } from 'vitest';
import { shownColumns, type TableOrigin, UNKNOWN_ORIGIN } from '../../src/dashboard/units';
import { parseJson } from '../../src/schemas/checks';
import { TableSchema } from '../../src/schemas/generated/tables';

const SCALING = { mean: [171.3, 41_250], deviation: [9.7, 13_500], columns: ['Größe', 'income'] };
const LABEL = { type: 'classes', name: 'ill', classes: ['no', 'yes'] };

/** Return the columns' names, and their cells for an example with these values before standardisation. */
function shown(origin: TableOrigin, values: readonly number[]): readonly (readonly [string, string])[] {
  const { scaling } = origin;
  const example = Float32Array.from(values, (value, at) =>
    scaling === null ? value : (value - scaling.mean[at]!) / scaling.deviation[at]!,
  );
  return shownColumns(values.length, origin).map(({ name, format }) => [name, format(example)]);
}

test('a row has its original columns: numbers in their units, words, dates and times', () => {
  const columns = [
    { type: 'number', name: 'income', low: 0, high: 90_000 },
    { type: 'category', name: 'job', categories: ['cook', 'nurse'] },
    { type: 'date', name: 'since', first: '2020-02-28' },
    { type: 'yes-no', name: 'smoker', gap: 0.25 },
    { type: 'number', name: 'pulse', low: 0, high: 200, width: 4 },
  ];
  const schema = parseJson(JSON.stringify({ columns, label: LABEL, decimal: ',', day_first: true }), TableSchema, '');
  const scaling = {
    mean: [41_250, 0.3, 0.5, 0.2, 700, 0.4, 60, 61, 62, 63],
    deviation: [13_500, 0.46, 0.5, 0.4, 900, 0.49, 9, 9, 9, 9],
    columns: [],
  };
  const cells = (...values: number[]): readonly string[] => shown({ schema, scaling }, values).map(([, cell]) => cell);
  expect(cells(67_123, 0, 1, 0, 2, 1, 80, 81.5, 82, 83)).toEqual([
    '67123',
    'nurse',
    '2020-03-01',
    'yes',
    '80, 81.5, 82, …',
  ]);
  expect(cells(0, 0, 0, 1, 0, 0, 1, 2, 3, 4).slice(1, 4)).toEqual(['other', '2020-02-28', 'no']);
  // Missing words have no value of their own.
  expect(cells(0, 0, 0, 0, 0, 0.25, 1, 2, 3, 4).slice(1, 4)).toEqual(['–', '2020-02-28', '–']);
  // Days that were not standardised are exact enough for a time.
  expect(shown({ schema, scaling: null }, [0, 0, 0, 0, 1.75, 0, 1, 2, 3, 4])[2]).toEqual(['since', '2020-02-29 18:00']);
});

test('without a schema, each value is a column, in its original unit if that is known', () => {
  const origin = { schema: null, scaling: SCALING };
  expect(shown(origin, [173, 67_123])).toEqual([
    ['Größe', '173'],
    ['income', '67123'],
  ]);
  expect(shown(origin, [160.5, 0]).map(([, cell]) => cell)).toEqual(['160.5', '0']);
  const names = [173, 1].map((_, at) => `value ${at + 1}`);
  expect(shown({ schema: null, scaling: { ...SCALING, columns: [] } }, [173, 1]).map(([name]) => name)).toEqual(names);
  expect(shown(UNKNOWN_ORIGIN, [5.1, -0.25, 1_987]).map(([, cell]) => cell)).toEqual(['5.1', '-0.25', '1987']);
});

test('a description of other examples is ignored', () => {
  const schema = parseJson(
    JSON.stringify({ columns: [{ type: 'yes-no', name: 'smoker' }], label: LABEL, decimal: '.', day_first: false }),
    TableSchema,
    '',
  );
  const example = Float32Array.of(1, 2, 3);
  expect(shownColumns(3, { schema, scaling: SCALING }).map(({ format }) => format(example))).toEqual(['1', '2', '3']);
});
