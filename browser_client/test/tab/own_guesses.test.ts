import { expect, test } from 'vitest';
import { OwnGuesses } from '../../src/tab/participation';

const answer = (id: number, index: number) => ({ type: 'guessed', id, guesses: [[{ index, share: 1 }]] }) as const;

test('predictions are shown only for the examples and the run that they are for', () => {
  const guesses = new OwnGuesses();
  const [first, second] = [new Uint8Array(1), new Uint8Array(1)];
  const early = answer(guesses.idFor('shop', first), 3);
  expect(guesses.select(early, 'shop', first)).toBe(early.guesses);

  // The person has replaced the example while the model predicted it.
  const late = answer(guesses.idFor('shop', second), 4);
  expect(guesses.select(early, 'shop', second)).toBeNull();
  expect(guesses.select(late, 'shop', second)).toBe(late.guesses);
  // Another run can have other classes.
  expect(guesses.select(late, 'town', second)).toBeNull();
  expect(guesses.select(null, 'shop', null)).toBeNull();
});

test('predictions stay visible while the next model predicts the same examples', () => {
  const guesses = new OwnGuesses();
  const shard = new Uint8Array(1);
  const latest = answer(guesses.idFor('shop', shard), 3);
  guesses.idFor('shop', shard);
  expect(guesses.select(latest, 'shop', shard)).toBe(latest.guesses);
});
