import { expect, test } from 'vitest';
import { chosenIn, droppedIn } from '../../src/dashboard/data/chosen_files';

const file = (path: string): File => {
  const made = new File(['1'], path.split('/').at(-1)!);
  Object.defineProperty(made, 'webkitRelativePath', { value: path.includes('/') ? path : '' });
  return made;
};

const paths = ({ files }: { files: readonly { path: string }[] }): string[] => files.map(({ path }) => path);

test('a chosen folder keeps its paths and loses hidden files', () => {
  const chosen = chosenIn(
    ['photos/coat/1.png', 'photos/.DS_Store', 'photos/bag/1.png', 'photos/.git/config', '__MACOSX/photos/._1'].map(
      file,
    ),
  );
  expect(paths(chosen)).toEqual(['photos/coat/1.png', 'photos/bag/1.png']);
  expect([chosen.name, chosen.hidden]).toEqual(['photos', 3]);
});

test('files are named after the first one', () => {
  expect(chosenIn([file('heart.csv')])).toMatchObject({ name: 'heart.csv', hidden: 0 });
  expect(chosenIn([file('lyon.csv'), file('oslo.csv')]).name).toBe('lyon.csv and 1 more');
  expect(chosenIn([file('.env')])).toMatchObject({ files: [], hidden: 1 });
});

/** A folder or file as the browser describes it, with at most two entries of a folder at a time. */
function entry(path: string, inner: FileSystemEntry[] | null): FileSystemEntry {
  const left = [...(inner ?? [])];
  return {
    fullPath: `/${path}`,
    isFile: inner === null,
    isDirectory: inner !== null,
    file: (resolve: (found: File) => void) => resolve(file(path)),
    createReader: () => ({ readEntries: (resolve: (found: unknown) => void) => resolve(left.splice(0, 2)) }),
  } as unknown as FileSystemEntry;
}

test('all files in dropped folders are found', async () => {
  const coats = entry(
    'photos/coat',
    [1, 2, 3, 4, 5].map((at) => entry(`photos/coat/${at}.png`, null)),
  );
  const items = [entry('photos', [coats, entry('photos/readme.txt', null)])].map((found) => ({
    webkitGetAsEntry: () => found,
  }));
  const dropped = await droppedIn({ items, files: [] } as unknown as DataTransfer);
  expect(paths(dropped)).toEqual([1, 2, 3, 4, 5].map((at) => `photos/coat/${at}.png`).concat('photos/readme.txt'));
  expect(dropped.name).toBe('photos');
});
