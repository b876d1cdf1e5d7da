import { expect, test } from 'vitest';
import { usedColumns, withArguments, withColumn, withOption, withTyped } from '../../src/dashboard/data/option_changes';
import { fieldsFor, withAskedField, withNamedFields } from '../../src/dashboard/data/option_fields';
import type { DataSummary } from '../../src/schemas/generated/uploads';

const column = (name: string): { name: string; type: string; content: string } => ({
  name,
  type: 'number',
  content: '',
});
const summary = {
  label: 'target',
  user: 'clinic',
  decimal: ',',
  quantity: null,
  columns: [column('age'), column('pressure')],
  left_out: [{ name: 'id', reason: 'an id' }],
} as unknown as DataSummary;

test('a column is left out and taken back', () => {
  const without = withColumn({ label: 'target' }, summary, 'age', false);
  expect(without).toEqual({ label: 'target', without: ['age'] });
  expect(usedColumns(without, summary)).toEqual(['pressure']);
  expect(withColumn(without, summary, 'age', true)).toEqual({ label: 'target' });
  // Meanwhile, the gateway has prepared the data without the column.
  const later = { ...summary, columns: [column('pressure')], left_out: [{ name: 'age', reason: 'not wanted' }] };
  expect(usedColumns({}, later)).toEqual(['pressure', 'age']);
});

test('a column that the gateway left out is taken by naming all columns', () => {
  const chosen = withColumn({}, summary, 'id', true);
  expect(chosen).toEqual({ column: ['age', 'pressure', 'id'] });
  expect(withColumn(chosen, summary, 'age', false)).toEqual({ column: ['pressure', 'id'] });
});

test('another label makes the chosen columns void, and an empty value removes an option', () => {
  expect(withOption({ column: ['age'], decimal: ',' }, 'label', 'age')).toEqual({ label: 'age', decimal: ',' });
  expect(withOption({ column: ['age'], decimal: ',' }, 'decimal', '')).toEqual({ column: ['age'] });
});

test('every column can be the label or name the users', () => {
  const fields = new Map(fieldsFor(summary).map((field) => [field.name, field]));
  expect(fields.get('label')).toMatchObject({ found: 'target' });
  expect(fields.get('label')!.choices.map(([name]) => name)).toEqual(['target', 'clinic', 'age', 'pressure', 'id']);
  expect(fields.get('user')!.choices.map(([name]) => name)).toEqual(['', 'clinic', 'age', 'pressure', 'id']);
  expect(fields.get('predict')).toMatchObject({ found: 'classes' });
  expect(fieldsFor(null)).toEqual([]);
});

test('a question adds its option, or limits the choices of an option', () => {
  const [levels] = withAskedField([], 'classes_from', ['1', '2']);
  expect(levels).toMatchObject({
    name: 'classes_from',
    choices: [
      ['1', 'the outer folders'],
      ['2', expect.any(String)],
    ],
  });
  const fields = withAskedField(fieldsFor(summary), 'label', ['age']);
  expect(fields.map(({ name }) => name)).toEqual(fieldsFor(summary).map(({ name }) => name));
  expect(fields[0]!.choices).toEqual([['age', 'age']]);
  expect(withAskedField([], '', [])).toEqual([]);
});

test('a question without choices keeps an existing menu, and no question changes other fields', () => {
  const fields = fieldsFor(summary);
  expect(withAskedField(fields, 'label', [])).toEqual(fields);
  expect(withAskedField(fields, 'label', ['age']).slice(1)).toEqual(fields.slice(1));
  expect(withAskedField(fields.slice(1), 'label', [])).toMatchObject([
    ...fields.slice(1),
    { name: 'label', choices: [] },
  ]);
});

test('photos have a model and a labeller, and only photos do', () => {
  const photos = { model: 'small', labeller: 'truth', models: ['small', 'a/vit'], labellers: ['truth', 'openai'] };
  const images = { kind: 'images', label: '', source_columns: [], photos } as unknown as DataSummary;
  const [classes, model, labeller] = fieldsFor(images);
  expect(classes).toMatchObject({ name: 'classes', choices: [] });
  expect(model).toMatchObject({ name: 'model', found: 'small', other: expect.any(String) });
  expect(model!.choices).toEqual([
    ['small', 'a small model'],
    ['a/vit', 'a/vit'],
  ]);
  expect(labeller).toMatchObject({ name: 'labeller', found: 'truth' });
  expect(fieldsFor({ ...images, photos: null }).map(({ name }) => name)).toEqual(['classes_from']);
  expect(fieldsFor({ ...images, kind: 'texts' }).map(({ name }) => name)).toEqual(['classes_from', 'read_as']);
  // Without a summary, a model that cannot be loaded can still be replaced.
  expect(withAskedField([], 'model', ['a/vit'])[0]).toMatchObject({ name: 'model', other: expect.any(String) });
});

test('the arguments of a finding are added to the options', () => {
  const words = ['--gap-code', 'chol=-9', '--dates', 'day-first', '--without', '--odd'];
  const options = withArguments({ without: ['id'] }, words);
  expect(options).toEqual({ gap_code: ['chol=-9'], dates: 'day-first', without: ['id', '--odd'] });
  expect(withArguments({}, ['--user-pattern', '(.+)_'])).toEqual({ speaker: '(.+)_' });
  expect(withArguments(options, words)).toEqual(options);
  expect(withArguments({ column: ['age', 'mrn'] }, ['--user', 'mrn'])).toEqual({ column: ['age'], user: 'mrn' });
});

test('own classes void the chosen model and labeller, but editing their names does not', () => {
  expect(withOption({ model: 'small', labeller: 'truth' }, 'classes', 'a,b')).toEqual({ classes: 'a,b' });
  const chosen = { classes: 'a,b', labeller: 'openai' };
  expect(withOption(chosen, 'classes', 'a,c')).toEqual({ ...chosen, classes: 'a,c' });
  expect(withOption(chosen, 'classes', '')).toEqual({});
});

test('the form has each field that a note names, and keeps it while it has a value', () => {
  const notes = ['the longest was read (“Sheet” reads another)', 'set “Test set” to “whole users”', 'use “Encoding”'];
  const fields = new Map(withNamedFields(fieldsFor(summary), notes, { gap_code: ['-9'] }).map((f) => [f.name, f]));
  expect(fields.size).toBe(fieldsFor(summary).length + 3);
  expect(fields.get('sheet')).toMatchObject({ choices: [] });
  expect(fields.get('split')!.choices).toContainEqual(['by-user', 'whole users']);
  expect(fields.get('encoding')).toMatchObject({ more: false });
  expect(fields.has('gap_code')).toBe(true);
});

test('a field for several values has commas between them', () => {
  expect(withTyped({}, 'gap_code', '-9, pressure=0,')).toEqual({ gap_code: ['-9', 'pressure=0'] });
  expect(withTyped({ without: ['a'] }, 'without', ' ,')).toEqual({});
  expect(withTyped({}, 'sheet', 'a, b')).toEqual({ sheet: 'a, b' });
});
