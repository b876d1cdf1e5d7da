import { expect, test } from 'vitest';
import { GatewayError } from '../../src/gateway/responses';
import { Choices } from '../../src/review/choices';
import { Session } from '../../src/review/session';
import { handedOver, Unsaved, withCorrections } from '../../src/review/unsaved';
import { sizeOf } from '../../src/review/views';
import type {
  Advice,
  ListedPhoto,
  NewCorrection,
  NewCorrections,
  Review,
  Saved,
} from '../../src/schemas/generated/review';

const CLASSES = ['apple', 'pear'];
const photo = (id: string, label: string | null, probability: number | null = 0.5): ListedPhoto => ({
  id,
  file: `${id}.jpg`,
  label,
  is_from_folder: false,
  is_test: false,
  guess: label,
  probability,
  runners_up: [],
  correction: null,
  correction_number: 0,
});
const reviewOf = (...photos: ListedPhoto[]): Review => ({
  run: 'shop',
  file: 'labels/shop.csv',
  command: '',
  is_at_site: false,
  classes: CLASSES,
  photos,
  tests: [],
  advice: {
    listing: photos.map(({ id }) => id).join(),
    order: [...photos.keys()],
    guesses: photos.map(({ label }) => (label === null ? null : CLASSES.indexOf(label))),
    unconfirmed: [0, 1],
    last_labels: 0,
    changed: 0,
  },
  problem: '',
});
const REVIEW = reviewOf(photo('a', 'apple'), photo('b', 'pear'));

/** A session whose server answers only when the test lets it. */
function opened(review = REVIEW, kept = new Map<string, string>()) {
  const storage = {
    getItem: (key: string) => kept.get(key) ?? null,
    setItem: (key: string, value: string) => void kept.set(key, value),
    removeItem: (key: string) => void kept.delete(key),
  };
  const saves: { sent: readonly NewCorrection[]; end: (outcome?: Error | Partial<Advice>) => Promise<unknown> }[] = [];
  const loads: ((review: Review) => void)[] = [];
  const server = {
    load: () => new Promise<Review>((resolve) => loads.push(resolve)),
    save: ({ corrections: sent }: NewCorrections) =>
      new Promise<Saved>((resolve, reject) => {
        const numbers = sent.map(() => saves.length + 1);
        const end = (outcome?: Error | Partial<Advice>) => {
          if (outcome instanceof Error) reject(outcome);
          else resolve({ numbers, advice: { ...review.advice, ...outcome }, problem: '' });
          return new Promise((settled) => setImmediate(settled));
        };
        saves.push({ sent, end });
      }),
  };
  const ids = review.photos.map(({ id }) => id);
  const session = new Session(server, review, new Unsaved(storage, review.file, ids), () => {});
  return { session, saves, loads, kept };
}

test('a labelled photo stays in sight, but no longer counts as unchecked', () => {
  const { session } = opened();
  session.correct('pear');
  expect(session.shown).toHaveLength(2);
  expect(sizeOf(session.view, session.counts, REVIEW)).toBe(1);
});

test('an undo during a save is sent after it', async () => {
  const { session, saves, kept } = opened();
  session.correct('pear');
  session.undo();
  expect(saves).toHaveLength(1);
  await saves[0]!.end();
  expect(saves[1]!.sent).toEqual([{ photo: 'a', label: null, replaces: 1 }]);
  await saves[1]!.end();
  expect(kept.size).toBe(0);
});

test('a correction that could not be saved survives a reload', async () => {
  const { session, saves, kept } = opened();
  session.correct('pear');
  await saves[0]!.end(new Error('gone'));
  expect(session.failure).toBe('gone');
  const reloaded = opened(REVIEW, kept);
  expect(reloaded.session.corrections.get('a')).toBe('pear');
  void reloaded.session.save();
  expect(reloaded.saves[0]!.sent).toEqual([{ photo: 'a', label: 'pear', replaces: null }]);
});

test('a tab does not send again what a later tab has saved for it', async () => {
  const { session, saves, kept } = opened();
  session.correct('pear');
  await saves[0]!.end(new Error('gone'));
  const later = opened(REVIEW, kept);
  void later.session.save();
  await later.saves[0]!.end();
  void session.retry();
  expect([saves.length, session.unsaved.size]).toEqual([1, 0]);
});

test('a new order moves neither the chosen photo nor that under the pointer, and the chosen one keeps its guess', async () => {
  const { session, saves } = opened(reviewOf(...[...'abcdef'].map((id) => photo(id, 'apple'))));
  session.pointedAt = () => 3;
  session.correct('pear');
  await saves[0]!.end({ order: [5, 4, 3, 2, 1, 0], guesses: [0, 1, 1, 1, 1, 1] });
  expect(session.shown.map(({ id }) => id).join('')).toBe('abfdec');
  session.confirm();
  session.confirm();
  expect(Object.fromEntries(session.corrections)).toEqual({ a: 'pear', b: 'apple', f: 'pear' });
});

test('undo leaves a photo that was labelled elsewhere since', async () => {
  const { session, saves, loads } = opened();
  session.correct('pear');
  await saves[0]!.end();
  const refreshing = session.refresh();
  loads[0]!(reviewOf({ ...photo('a', 'apple'), correction: 'apple', correction_number: 2 }, photo('b', 'pear')));
  await refreshing;
  session.undo();
  expect([saves.length, session.corrections.get('a')]).toEqual([1, 'apple']);
});

test('a list that was requested before a correction does not hide it', async () => {
  const { session, saves, loads } = opened();
  const refreshing = session.refresh();
  session.correct('pear');
  await saves[0]!.end();
  loads[0]!(REVIEW);
  await refreshing;
  expect(session.corrections.get('a')).toBe('pear');
});

test('keeping a label or accepting a guess is a confirmation', () => {
  const guessed = { ...photo('c', null, 0), guess: 'pear' };
  const { session } = opened(reviewOf(...REVIEW.photos, guessed));
  session.correct('pear');
  session.confirm();
  session.confirm();
  expect(session.counts).toMatchObject({ corrected: 1, confirmed: 2 });
  expect(session.said).toContain('labelled as pear');
});

test('a later run with the same name replaces the photos, and undo leaves those that are gone', async () => {
  const { session, saves, loads } = opened();
  session.correct('pear');
  await saves[0]!.end();
  const refreshing = session.refresh();
  loads[0]!(reviewOf(photo('c', 'apple', 0.9), photo('b', 'apple', 0.1)));
  await refreshing;
  expect(session.shown.map(({ id, label }) => `${id} ${label}`)).toEqual(['c apple', 'b apple']);
  expect(session.canUndo).toBe(false);
});

test('without probabilities, the page begins with the photos that have no label', () => {
  const { session } = opened(reviewOf(photo('a', 'pear', null), photo('b', null, null), photo('c', 'apple', null)));
  expect(session.sections.map(({ title }) => title)).toEqual(['No label', 'apple', 'pear']);
});

test('among many classes, an earlier correction of the same label gets an early key', () => {
  const choices = new Choices([...'abcdefghij', 'green apple', 'red apple', 'lime']);
  const photos = [photo('1', 'red apple', 0), photo('2', 'red apple', 0)];
  const offered = choices.for(photos[1]!, photos, {
    corrections: new Map([['1', 'lime']]),
    stranded: new Map(),
    carried: new Map(),
  });
  expect(offered.slice(0, 4)).toEqual(['red apple', 'lime', 'green apple', 'a']);
  const withRunnersUp = { ...photos[1]!, runners_up: ['j', 'c'] };
  expect(
    choices.for(withRunnersUp, photos, { corrections: new Map(), stranded: new Map(), carried: new Map() }).slice(0, 3),
  ).toEqual(['red apple', 'j', 'c']);
});

test('unsaved corrections go only to a review server on this machine', () => {
  const corrections = [{ photo: 'a', label: 'pear & "co"', replaces: 3 }];
  const address = withCorrections(' http://127.0.0.1:9/review.html#token=t ', corrections)!;
  expect(handedOver(new URL(address).hash)).toEqual(corrections);
  for (const other of ['http://shop.example/#token=t', 'javascript:0#token=t', 'http://127.0.0.1:9/', '']) {
    expect(withCorrections(other, corrections)).toBeNull();
  }
});

test('a full storage neither claims to keep a label, nor brings back the one before it', () => {
  const kept = new Map<string, string>();
  let isFull = false;
  const storage = {
    getItem: (key: string) => kept.get(key) ?? null,
    setItem(key: string, value: string): void {
      if (isFull) throw new DOMException('full', 'QuotaExceededError');
      kept.set(key, value);
    },
    removeItem: (key: string) => void kept.delete(key),
  };
  const unsaved = new Unsaved(storage, 'shop.csv', ['a']);
  unsaved.add({ photo: 'a', label: 'apple', replaces: null });
  expect(unsaved.isOnlyInTab).toBe(false);
  isFull = true;
  unsaved.add({ photo: 'a', label: 'pear', replaces: null });
  expect(unsaved.isOnlyInTab).toBe(true);
  expect(new Unsaved(storage, 'shop.csv', ['a']).all).toEqual([]);
});

test.each([
  ['run_unknown', true],
  ['unreachable', false],
])('after the error %s, the page regards its run as deleted: %s', async (code, isDeleted) => {
  const fail = () => Promise.reject(new GatewayError(code, 'no'));
  const session = new Session({ load: fail, save: fail }, REVIEW, opened().session.unsaved, () => undefined);
  await session.refresh();
  expect(session.isRunDeleted).toBe(isDeleted);
});

const withLabel = (id: string, correction: string): ListedPhoto => ({
  ...photo(id, 'apple'),
  correction,
  correction_number: 7,
});
const RENAMED = reviewOf(withLabel('a', 'quince'), withLabel('b', 'quince'), withLabel('c', 'fig'));

test('one step moves the labels of a class that the run lacks, and one undo moves them back', async () => {
  const { session, saves } = opened(RENAMED);
  expect([session.corrections.size, session.counts.open]).toEqual([0, 3]);
  session.move('quince', 'pear');
  expect(Object.fromEntries(session.corrections)).toEqual({ a: 'pear', b: 'pear' });
  expect(session.shown.map(({ id }) => id)).toEqual(['c']);
  await saves[0]!.end();
  session.undo();
  expect(saves[1]!.sent).toEqual(['a', 'b'].map((id) => ({ photo: id, label: 'quince', replaces: 1 })));
  expect(Object.fromEntries(session.stranded)).toEqual({ a: 'quince', b: 'quince', c: 'fig' });
  expect(session.said).toBe('2 labels moved back to quince');
});

test('undoing a label restores that of a class that the run lacks', async () => {
  const { session, saves } = opened(RENAMED);
  session.correct('pear');
  await saves[0]!.end();
  session.undo();
  expect(saves[1]!.sent).toEqual([{ photo: 'a', label: 'quince', replaces: 1 }]);
});

test('test photos have a view of their own, which opens at the first without a label, and count in no other', () => {
  const tests = ['x', 'y', 'z'].map((id) => ({ ...photo(id, null, null), is_test: true }));
  const { session } = opened({ ...REVIEW, tests });
  session.open({ kind: 'tests' });
  session.confirm();
  expect(session.canUndo).toBe(false);
  session.correct('pear');
  session.open({ kind: 'all' });
  expect([session.shown.length, session.counts.corrected]).toEqual([2, 0]);
  session.open({ kind: 'tests' });
  expect(session.chosen?.id).toBe('y');
  session.open({ kind: 'all' });
  session.undo();
  expect([session.view.kind, session.chosen?.id]).toEqual(['tests', 'x']);
});
