// @vitest-environment happy-dom
/** What the keys and views of the review page do, with a server that saves nothing until a test lets it. */
import { h } from 'preact';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { App } from '../../src/review/app';
import { Choices } from '../../src/review/choices';
import { layoutOf, linesAway } from '../../src/review/layout';
import { Session } from '../../src/review/session';
import { Thumbnails } from '../../src/review/thumbnail';
import { Unsaved } from '../../src/review/unsaved';
import type { ListedPhoto, Review } from '../../src/schemas/generated/review';
import { all, click, enter, fire, one, settle, show, texts, useDom } from '../dom';

useDom();

const CLASSES = ['apple', 'pear', 'pineapple', 'plum'];

function photo(id: string, label: string | null, more: Partial<ListedPhoto> = {}): ListedPhoto {
  const facts = {
    is_from_folder: false,
    is_test: false,
    probability: 0.5,
    runners_up: [],
    correction: null,
    correction_number: 0,
  };
  return { id, file: `photos/${id}.jpg`, label, guess: label, ...facts, ...more };
}

const PHOTOS = [
  photo('a', 'apple'),
  photo('b', null, { guess: 'pear' }),
  photo('c', null),
  photo('d', 'pear'),
  photo('e', 'pear', { is_from_folder: true }),
  photo('f', 'apple', { correction: 'pear' }),
  photo('g', 'apple', { correction: 'apple' }),
  photo('h', 'pear', { correction: 'pear' }),
];
/** The person's labels have carried over to the photo `d`, which now counts as a pineapple. */
const GUESSES = [0, null, null, 2, 1, 0, 0, 1];

describe('the page', () => {
  let session: Session;

  beforeEach(async () => {
    vi.spyOn(HTMLElement.prototype, 'clientWidth', 'get').mockReturnValue(400);
    vi.spyOn(HTMLElement.prototype, 'clientHeight', 'get').mockReturnValue(2_000);
    vi.stubGlobal(
      'ResizeObserver',
      class {
        constructor(readonly observe: () => void) {}
        disconnect(): void {}
      },
    );
    const advice = {
      listing: '',
      order: [...PHOTOS.keys()],
      guesses: GUESSES,
      unconfirmed: [2],
      last_labels: 0,
      changed: 0,
    };
    const review: Review = {
      run: 'r',
      file: 'r.csv',
      command: '',
      is_at_site: false,
      classes: CLASSES,
      photos: PHOTOS,
      tests: [],
      advice,
      problem: '',
    };
    const never = () => new Promise<never>(() => undefined);
    const thumbnails = new Thumbnails(never);
    const draw = (): void => show(() => h(App, { session, thumbnails }));
    session = new Session({ load: never, save: never }, review, new Unsaved(localStorage, 'r.csv', []), draw);
    draw();
    await settle();
  });
  afterEach(() => show(() => null));

  async function press(
    key: string,
    more: KeyboardEventInit = {},
    target: Element = document.activeElement!,
  ): Promise<void> {
    await fire(target, new KeyboardEvent('keydown', { key, bubbles: true, cancelable: true, ...more }));
  }

  const unsaved = (): string => session.unsaved.all.map(({ photo: id, label }) => `${id} ${label}`).join();
  const tiles = (): string => texts('.tile .file').join('').replaceAll('.jpg', '');

  test('has in each view as many photos as its button says', async () => {
    const views = [];
    for (const [index, name] of texts('.views button').entries()) {
      await click(all('.views button')[index]!);
      views.push(`${name}: ${tiles()}`);
    }
    expect(views).toEqual([
      'Unchecked 4: abcd',
      'All by class 8: bcagefhd',
      'No label 2: bc',
      'Checked 3: fgh',
      'apple 2: ag',
      'pear 3: efh',
      'pineapple 1: d',
      'plum 0: ',
    ]);
    expect([texts('#progress small'), texts('[data-unconfirmed=true] bdi')]).toEqual([
      ['1 corrected, 2 confirmed'],
      ['pineapple'],
    ]);
  });

  test('asks for no more labels than it has photos', () => {
    expect(texts('#next-step')[0]).toContain('Label up to 8,');
  });

  test('says where each label comes from', async () => {
    await click('All by class');
    const states = ['unlabelled', 'unlabelled', 'labeller', 'confirmed', 'folder', 'corrected', 'confirmed', 'carried'];
    expect(all('.tile').map(({ dataset }) => dataset.state)).toEqual(states);
    expect(texts('.tile .label').slice(0, 2)).toEqual(['pear?', 'No label']);
  });

  test('confirms with Enter what it shows, and nothing for a photo without a guess', async () => {
    for (const key of ['Enter', 'Enter', 'Enter']) await press(key);
    expect([unsaved(), one<HTMLButtonElement>('#confirm').disabled]).toEqual(['a apple,b pear', true]);
    expect(texts('#confirm')[0]).toMatch(/^Confirm/);
    for (const key of ['4', 'Enter', 'ArrowUp', 'Delete']) await press(key);
    expect(unsaved()).toBe('a null,b pear,c plum,d pineapple');
  });

  test.each([{ repeat: true }, { ctrlKey: true }, { metaKey: true }, { altKey: true }])(
    'labels nothing with a key that has %j',
    async (more) => {
      for (const key of ['Enter', '2']) await press(key, more);
      expect(unsaved()).toBe('');
    },
  );

  test('labels nothing with a key on a button', async () => {
    for (const key of ['Enter', '2']) await press(key, {}, one('.views button'));
    expect(unsaved()).toBe('');
  });

  test.each<[string, KeyboardEventInit, boolean]>([
    ['z', { ctrlKey: true }, true],
    ['Z', { metaKey: true }, true],
    ['я', { ctrlKey: true, code: 'KeyZ' }, true],
    ['y', { ctrlKey: true, code: 'KeyZ' }, false],
    ['z', { ctrlKey: true, shiftKey: true }, false],
    ['z', { ctrlKey: true, repeat: true }, false],
    ['z', {}, false],
  ])('takes %s with %j as an undo: %s', async (key, more, isUndo) => {
    await press('2');
    await press(key, more);
    expect(unsaved()).toBe(isUndo ? 'a null' : 'a pear');
  });

  test('gives the marked match of a search, whose own undo leaves the labels alone', async () => {
    await press('2');
    await press('a');
    await enter(document.activeElement as HTMLElement, 'APPLE');
    await press('z', { ctrlKey: true });
    expect(texts('.choices bdi')).toEqual(['apple', 'pineapple']);
    for (const key of ['ArrowUp', 'Enter']) await press(key);
    expect([unsaved(), document.activeElement, texts('.choices bdi')]).toEqual([
      'a pear,b pineapple',
      one('.grid'),
      CLASSES,
    ]);
  });

  test('asks before it is closed only while a label is unsaved', async () => {
    const mayClose = (): boolean => dispatchEvent(new Event('beforeunload', { cancelable: true }));
    expect([mayClose(), texts('#saving')]).toEqual([true, ['saved']]);
    await press('2');
    expect([mayClose(), texts('#saving')]).toEqual([false, ['saving']]);
  });
});

test('the rows of a grid have each photo once, and moving by lines keeps the column as far as it can', () => {
  const sections = [4, 5].map((length) => ({ title: 'class', photos: PHOTOS.slice(0, length) }));
  const layout = layoutOf(sections, CLASSES, 332, 16);
  expect(layout.rows.map(({ first, count }) => `${first}+${count}`)).toEqual([
    '0+0',
    '0+3',
    '3+1',
    '4+0',
    '4+3',
    '7+2',
  ]);
  const ends = layout.rows.map(({ top, height, heading }) => top + height + (heading ? 0 : 10));
  expect([...layout.rows.map(({ top }) => top), layout.height]).toEqual([0, ...ends].map((end) => expect.closeTo(end)));
  expect([-1, 1, 2, 3, 9].map((lines) => linesAway(layout, 2, lines))).toEqual([2, 3, 6, 8, 8]);
  expect([331, 479, 480].map((width) => layoutOf(sections, CLASSES, width, 16).rows[1]!.count)).toEqual([2, 4, 3]);
});

test('among many classes, each reason to offer one early has its rank', () => {
  const early = ['red fox', 'first label', 'second', 'third', 'same mistake', 'grey fox', 'used'];
  const choices = new Choices(['2 cents', 'other', 'kept', ...[...early].reverse()]);
  const chosen = photo('a', 'first label', { runners_up: ['second', 'third'] });
  const photos = [chosen, photo('b', 'first label'), photo('c', 'other'), photo('d', 'kept')];
  const corrections = new Map(Object.entries({ b: 'same mistake', c: 'used', d: 'kept' }));
  const labels = { corrections, stranded: new Map(), carried: new Map([['a', 'red fox']]) };
  expect(choices.for(chosen, photos, labels)).toEqual([...early, '2 cents', 'other', 'kept']);
  expect([0, 1, 8, 9].map((place) => choices.keyOf(place))).toEqual(['1', null, '9', null]);
});

test('four thumbnails are downloaded at a time, each once, and none that has left the screen', async () => {
  const downloads = new Map<string, (jpeg: Blob) => void>();
  const download = vi.fn((id: string) => new Promise<Blob>((resolve) => downloads.set(id, resolve)));
  const thumbnails = new Thumbnails(download);
  const get = (id: string): Promise<unknown> =>
    thumbnails.get(id, id === 'e' ? AbortSignal.abort() : new AbortController().signal).catch(() => null);
  const requested = (): string => download.mock.calls.map(([id]) => id).join('');
  [...'abcdefg'].forEach(get);
  expect(requested()).toBe('abcd');
  downloads.get('b')!(new Blob());
  await settle();
  expect(requested()).toBe('abcdf');
  for (const finish of [...downloads.values()]) finish(new Blob());
  await settle();
  [...'ahijk'].forEach(get);
  expect(requested()).toBe('abcdfghij');
});
