import { expect, test } from 'vitest';
import { guideOf } from '../../src/lesson/teacher/guide';
import { damageOf, marksOf } from '../../src/lesson/teacher/story';
import { problemWith, strangerTo } from '../../src/lesson/teacher/things';
import type { RoundResult, TeacherView } from '../../src/schemas/generated/lesson';

const round = (right: number, cheating: RoundResult['cheating'] = 'none', is_defended = false): RoundResult => ({
  right,
  of: 20,
  guesses: [],
  changes: [],
  ignored: [],
  cheating,
  is_defended,
});
const HONEST = [round(10), round(16), round(19), round(20)];
const QUIET = [...HONEST, round(19, 'quiet')];
const LOUD = [...QUIET, round(4, 'loud')];
const DEFENDED = [...LOUD, round(9, 'loud', true), round(18, 'loud', true)];

const BASE = {
  things: ['cup', 'pen'],
  step: 'cheat',
  rounds: HONEST,
  training: 'stopped',
  cheating: 'none',
  saboteurs: 3,
  shouting: 2,
  loudness: 5,
};
const guide = (view: Partial<TeacherView>, since = 0) => guideOf({ ...BASE, ...view } as TeacherView, since);

test.each<[string, string, Partial<TeacherView>]>([
  ['The model knows nothing yet', 'Train one round', { step: 'train', rounds: HONEST.slice(0, 1) }],
  ['Our class trains one model', 'Keep training', { step: 'train', rounds: HONEST.slice(0, 2) }],
  ['Our class trains one model', 'Stop training', { step: 'train', training: 'on', rounds: HONEST.slice(0, 2) }],
  ['Our class trains one model', 'Next: try it', { step: 'train', training: 'on' }],
  ['Our class trains one model', 'Next: try it', { step: 'train' }],
  ['Too few phones for cheating', 'Next: the end', { saboteurs: 0 }],
  ['What if somebody cheats?', 'Choose 3 saboteurs', {}],
  ['3 saboteurs among us', 'Train one round', { cheating: 'quiet' }],
  ['Wrong names do little harm', 'Let them shout', { cheating: 'quiet', rounds: QUIET }],
  ['Saboteurs who shout: 2 of 3', 'Train one round', { cheating: 'loud', rounds: QUIET }],
  ['Shouting harms the model', 'Defend the model', { cheating: 'loud', rounds: LOUD }],
  [
    'The laptop ignores unusual changes',
    'Keep training',
    { cheating: 'loud', is_defended: true, rounds: DEFENDED.slice(0, -1) },
  ],
  ['The model has recovered', 'Next: the end', { cheating: 'loud', is_defended: true, rounds: DEFENDED }],
])('the screen "%s" leads on with "%s"', (title, label, view) => {
  expect(guide(view)).toMatchObject({ title, next: { label } });
  expect(guide(view).others.map((other) => other.label)).not.toContain(label);
});

test('the guide claims neither harm nor recovery that the numbers do not show', () => {
  expect(guide({ cheating: 'quiet', rounds: [...HONEST, round(9, 'quiet')] }).title).not.toContain('little harm');
  const rounds = [...QUIET, round(18, 'loud')];
  expect(guide({ cheating: 'loud', rounds }).title).toBe('The saboteurs shout');
  expect(guide({ cheating: 'loud', is_defended: true, rounds: [...rounds, round(20, 'loud', true)] }).title).toBe(
    'The model holds',
  );
  expect(damageOf([...HONEST, { ...round(0, 'loud'), of: 9 }], 0)).toBeNull();
});

test('the guide leads on if the model does not recover', () => {
  const rounds = [...LOUD, ...Array<RoundResult>(15).fill(round(9, 'loud', true))];
  expect(guide({ cheating: 'loud', is_defended: true, rounds })).toMatchObject({
    say: expect.stringContaining('100% were right, now 45%'),
    next: { label: 'Next: the end' },
  });
});

test('the next button shouts for silent saboteurs and waits for a round, and the training can be stopped', () => {
  expect(guide({ cheating: 'loud', shouting: 0 }).next?.orders).toMatchObject([{ is_forced: true }]);
  expect(guide({ step: 'train', training: 'once' })).toMatchObject({
    next: { orders: [] },
    others: [{ label: 'Stop training' }],
  });
});

test('the guide says so if no saboteur took part, and one wrong photo is no harm', () => {
  expect(guide({ cheating: 'quiet' }, HONEST.length - 1).say).toContain('No saboteur took part');
  const few = [round(8), round(7, 'loud')].map((result) => ({ ...result, of: 8 }));
  expect(damageOf(few, 0)?.isHarmed).toBe(false);
});

test('new saboteurs start the story again', () => {
  expect(guide({ cheating: 'quiet', rounds: DEFENDED }, DEFENDED.length).title).toBe('3 saboteurs among us');
  expect(marksOf(DEFENDED, DEFENDED.length)).toEqual([]);
});

test('the curve marks each beginning once, even if the saboteurs miss a round', () => {
  const marks = marksOf([...DEFENDED, round(20, 'none', true), round(5, 'loud')], 0);
  expect(marks.map(({ kind, round }) => `${kind} ${round}`)).toEqual([
    'quiet 4',
    'loud 5',
    'defended 6',
    'undefended 9',
  ]);
});

test('things need different names', () => {
  expect(problemWith(['cup', 'pen'])).toBe('');
  expect(problemWith(['cup', ' '])).toBe('Give each thing a name.');
  expect(problemWith(['cup', 'pen', ' Cup'])).toContain('“Cup” is there twice');
});

test('the question is about a thing that is not in the lesson', () => {
  expect(strangerTo(['cup', 'pen'])).toBe('a spoon');
  expect(strangerTo(['Teaspoon', 'shoes'])).toBe('a key');
});
