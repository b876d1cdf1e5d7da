/** The shared model's predictions, by class and as a file. */
import { expect, test } from 'vitest';
import { conflictsText, predictionsCsv, shelvesOf, type SortedPhoto } from '../../src/site/model/sorted';

const photo = (files: string[], predicted: string, probability: number, label: string | null = null): SortedPhoto => ({
  id: files[0]!,
  files,
  predicted,
  probability,
  label,
});

test('the fullest class comes first, with its surest photo', () => {
  const photos = [photo(['a'], 'pear', 0.9), photo(['b'], 'fig', 0.6), photo(['c'], 'fig', 0.8)];
  const shelves = shelvesOf(photos, ['apple', 'pear', 'fig']);
  expect(shelves.map(({ name, photos }) => [name, photos.map(({ id }) => id)])).toEqual([
    ['fig', ['c', 'b']],
    ['pear', ['a']],
    ['apple', []],
  ]);
});

test('the CSV file has a row for each copy, in the order of the names', () => {
  const csv = predictionsCsv([photo(['10.jpg', 'old/2.jpg'], 'fig', 0.5, 'pear'), photo(['9.jpg'], 'pear', 1)]);
  expect(csv.split('\n')).toEqual([
    '\uFEFFfile,class,probability,your_label',
    '9.jpg,pear,1.0000,',
    '10.jpg,fig,0.5000,pear',
    'old/2.jpg,fig,0.5000,pear',
    '',
  ]);
});

test('names of files and classes stay text in a spreadsheet', () => {
  const csv = predictionsCsv([photo(['=SUM(1,2).jpg'], '@"fig"', 0.25, '+pear\n')]);
  expect(csv.split('\n')[1]).toBe(`"'=SUM(1,2).jpg","'@""fig""",0.2500,'+pear\\n`);
});

test('photos that the model sorts against their labels are counted, and come first', () => {
  const apple = (id: string, probability: number, label: string | null): SortedPhoto => ({
    id,
    files: [id],
    predicted: 'apple',
    probability,
    label,
  });
  const [loose, agreed, conflict] = [
    apple('loose', 0.9, null),
    apple('agreed', 0.8, 'apple'),
    apple('conflict', 0.5, 'pear'),
  ];
  expect(shelvesOf([agreed, loose, conflict], ['apple', 'pear'])[0]!.photos).toEqual([conflict, loose, agreed]);
  expect(conflictsText([agreed, loose, conflict])).toContain('disagrees with 1 of your 2 labels');
  expect(conflictsText([agreed, loose])).toBe('The model agrees with each of your labels.');
  expect(conflictsText([loose])).toBe('');
});
