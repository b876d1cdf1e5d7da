import { describe, expect, test } from 'vitest';
import { parseJson } from '../../src/schemas/checks';
import { TableSchema } from '../../src/schemas/generated/tables';
import { readCsv } from '../../src/tables/csv_rows';

const columns = [
  { type: 'number', name: 'age', low: 20, high: 89 },
  { type: 'category', name: 'job', categories: ['cook', 'nurse'] },
  { type: 'date', name: 'since', first: '2016-02-28' },
  { type: 'yes-no', name: 'smoker', gap: 0.4 },
];
const label = { type: 'classes', name: 'ill', classes: ['no', 'yes'] };
const schema = parseJson(JSON.stringify({ columns, label, decimal: '.', day_first: false }), TableSchema, '');
const read = (text: string, like = schema) => readCsv('new.csv', new TextEncoder().encode(text), like);

describe('a CSV file', () => {
  test('may have other columns, another order, a title and the notation of another country', () => {
    const text =
      'Patients;;;;;\nid;ill;since;smoker;Job;job;age\n7;yes;31/05/2019 14:30;ja;x;Nurse;81,5\n\n8;;03/04/2020;;x;;1.023\n';
    expect(read(text)).toEqual({
      rows: [
        { cells: ['81.5', 'nurse', '2019-05-31 14:30:00', 'yes'], label: 'yes' },
        { cells: ['1023', '', '2020-04-03', ''], label: '' },
      ],
      problem: '',
    });
  });

  test('loses the rows that the model cannot take, and tells which words it does not know', () => {
    const { rows, problem } = read('age,job,since,smoker\n30,pilot,2020-01-01,no\nold,cook,2020-01-01,no\n,cook,,\n');
    expect(rows.map(({ cells }) => cells[1])).toEqual(['pilot']);
    expect(rows[0]!.label).toBeNull();
    expect(problem).toBe(
      '2 rows of new.csv cannot be used: row 3 has “old” in the column age. ' +
        'The model does not know “pilot” in the column job. Such words count as “other”.',
    );
  });

  test.each([
    ['age,job,smoker\n1,cook,no\n', 'new.csv has no column “since”. It needs the columns age, job, since, smoker.'],
    [
      'age;job;since;smoker\n1,5;;2020-01-01;\n1.5;;2020-01-01;\n',
      'new.csv has numbers with a decimal point and others',
    ],
    ['', 'new.csv has no column “age”'],
  ])('is refused with the reason: %j', (text, reason) => {
    const { rows, problem } = read(text);
    expect(rows).toEqual([]);
    expect(problem).toContain(reason);
  });

  test('has quantities in the notation of its numbers', () => {
    const price = { event: '', type: 'quantity' as const, name: 'price', low: 1, high: 2, levels: [1, 2], unit: '' };
    const text = 'age;job;since;smoker;price\n1,5;cook;2020-01-01;no;1.234,5\n1,5;cook;2020-01-01;no;?\n';
    expect(
      read(text, { ...schema, label: { ...price, gap_codes: [], bounds: false } }).rows.map((row) => row.label),
    ).toEqual(['1234.5', '']);
  });
});
