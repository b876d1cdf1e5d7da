import { expect, test } from 'vitest';
import { epsilonOf } from '../../src/privacy/epsilon';
import { vectors } from '../vectors';

const { epsilons } = vectors<{ epsilons: [number, number, number, number][] }>('protection');

test.each(epsilons)('noise %d in %d sums has the ε of Python', (noise, max_participations, zeros, replaced) => {
  expect(epsilonOf({ noise, max_participations }, 1)).toBe(zeros);
  expect(epsilonOf({ noise, max_participations }, 2)).toBe(replaced);
});
