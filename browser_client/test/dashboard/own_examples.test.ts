import { beforeEach, describe, expect, test, vi } from 'vitest';
import { OwnData } from '../../src/dashboard/own/examples';
import { withoutClasses } from '../../src/dashboard/own/guesses';

const text = (item: string) => ({ item, label: null });

test('examples that were converted for one model are withdrawn at once for another', async () => {
  const { texts } = new OwnData(vi.fn(), vi.fn());
  await texts.convertTo('first', () => Uint8Array.of(1));
  await texts.add([text('a')]);
  const converting = texts.convertTo('second', () => Uint8Array.of(2));
  expect(texts.shard).toBeNull();
  await converting;
  expect(texts.shard).toEqual(Uint8Array.of(2));
});

test('only an example without a label gets the prediction, and one with an unknown label is not trained on', async () => {
  const { texts } = new OwnData(vi.fn(), vi.fn());
  await texts.add([null, 'ham', 'maybe', ''].map((label) => ({ item: 'a', label })));
  const classes = ['ham', 'spam'];
  const predictions = [1, 1, 1, 1];
  texts.accept(classes, predictions);
  expect(texts.chosen.map(({ label }) => label)).toEqual(['spam', 'ham', 'maybe', '']);
  expect(texts.labels(classes, predictions)).toEqual([1, 0, null, null]);
  // The next run has other classes.
  expect(texts.labels(['maybe', 'never'], predictions)).toEqual([null, null, 0, null]);
});

test('a class that the model has not learned is no guess', () => {
  const guesses = [0.375, 0.5, 0.125].map((share, index) => ({ index, share }));
  expect(withoutClasses(guesses, [1])).toEqual([
    { index: 0, share: 0.75 },
    { index: 2, share: 0.25 },
  ]);
});

describe('training on own examples', () => {
  const endTraining = vi.fn();
  let own: OwnData;

  beforeEach(async () => {
    endTraining.mockClear();
    own = new OwnData(() => undefined, endTraining);
    await own.texts.add([text('a'), text('b')]);
    own.train('shop', own.texts);
  });

  test('is for one run: the next run trains on them only if the person asks for it', () => {
    expect(own.isTraining('shop', own.texts)).toBe(true);
    expect(own.isTraining('next', own.texts)).toBe(false);
    own.train('next', own.texts);
    expect(own.isTraining('shop', own.texts)).toBe(false);
  });

  test.each([
    ['removed', () => own.texts.remove(0)],
    ['added', () => own.texts.add([text('c')])],
    ['labelled', () => own.texts.label(0, 'spam')],
  ])('ends when an example is %s', async (_, edit) => {
    await edit();
    expect(own.wasEndedByEdit).toBe(true);
    expect(endTraining).toHaveBeenCalledOnce();
    expect(own.isTraining('shop', own.texts)).toBe(false);
  });

  test('goes on when other examples change, or when a file has none', async () => {
    await own.rows(['age']).add([{ item: ['3'], label: null }]);
    await own.texts.add([], 'These files have no text: a.txt.');
    expect(own.texts.problem).toContain('a.txt');
    expect(endTraining).not.toHaveBeenCalled();
    expect(own.isTraining('shop', own.texts)).toBe(true);
  });

  test('goes on when photos are tried, each in place of the one before', async () => {
    await own.images.add([{ item: new File([], 'a.png'), label: 'cup' }]);
    own.train('shop', own.images);
    for (const name of ['b.png', 'c.png']) await own.tried.replace([{ item: new File([], name), label: null }]);
    expect(own.tried.chosen.map(({ item }) => item.name)).toEqual(['c.png']);
    expect(own.isTraining('shop', own.images)).toBe(true);
  });

  test('keeps the accepted labels when the next model predicts others', () => {
    const classes = ['ham', 'spam'];
    own.texts.label(0, 'spam');
    own.texts.accept(classes, [0, 0]);
    expect(own.texts.labels(classes, [1, 1])).toEqual([1, 0]);
  });

  test('ends when images are inverted, because the model then gets others', async () => {
    await own.images.add([{ item: new File([], 'a.png'), label: null }]);
    own.train('shop', own.images);
    own.invertLight = false;
    expect(endTraining).toHaveBeenCalledOnce();
  });
});
