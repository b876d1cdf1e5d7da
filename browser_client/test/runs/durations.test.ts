import { expect, test } from 'vitest';
import { duration, formatSeconds } from '../../src/runs/durations';

test('durations have at most two units', () => {
  expect([5, 65, 3_700, 90_000].map(duration)).toEqual(['5 s', '1 min 5 s', '1 h 1 min', '1 d 1 h']);
});

test('short durations have decimals, and long ones are in minutes, hours or days', () => {
  expect([0.25, 9.94, 59.6, 135].map(formatSeconds)).toEqual(['0.3 s', '9.9 s', '60 s', '2 min 15 s']);
  expect([179.7, 28_509, 180_636].map(formatSeconds)).toEqual(['3 min 0 s', '7 h 55 min', '2 d 2 h']);
});
