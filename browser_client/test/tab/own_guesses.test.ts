import { expect, test } from 'vitest';
import { OwnGuesses } from '../../src/tab/own_guesses';

const answer = (id: number, index: number) => ({ type: 'guessed', id, guesses: [[{ index, share: 1 }]] }) as const;

test('predictions are shown only for the examples and the run that they are for', () => {
  const guesses = new OwnGuesses();
  const [trained, tried] = [new Uint8Array(1), new Uint8Array(1)];
  const [early, late] = [answer(guesses.idFor('shop', trained), 3), answer(guesses.idFor('shop', tried), 4)];
  guesses.receive(early);
  expect(guesses.select('shop', tried)).toBeNull();
  guesses.receive(late);
  expect(guesses.select('shop', tried)).toBe(late.guesses);
  expect(guesses.select('shop', trained)).toBe(early.guesses);
  // Another run can have other classes.
  expect(guesses.select('town', tried)).toBeNull();
  expect(guesses.select('shop', null)).toBeNull();
});

test('predictions stay visible while the next model predicts the same examples', () => {
  const guesses = new OwnGuesses();
  const shard = new Uint8Array(1);
  const latest = answer(guesses.idFor('shop', shard), 3);
  guesses.receive(latest);
  const next = answer(guesses.idFor('shop', shard), 4);
  expect(guesses.select('shop', shard)).toBe(latest.guesses);
  guesses.receive(next);
  expect(guesses.select('shop', shard)).toBe(next.guesses);
});
