import { expect, test } from 'vitest';
import { compareTestData, type TestData } from '../../src/runs/test_data';

const ON_SERVER: TestData = { examples: 200, sites: [], evaluator: '', dataset: 'a', held_out: 'x' };
const AT_SITES: TestData = { ...ON_SERVER, sites: ['bern', 'graz'], held_out: null };

test.each([
  ['other users', ON_SERVER, { dataset: 'b' }, 'same'],
  ['as many other test examples', ON_SERVER, { dataset: 'b', held_out: 'y' }, 'different'],
  ['more test examples', ON_SERVER, { dataset: 'b', held_out: null, examples: 201 }, 'different'],
  ['an unreadable copy of the dataset', ON_SERVER, { held_out: null }, 'same'],
  ['another unreadable dataset', ON_SERVER, { dataset: 'b', held_out: null }, 'unknown'],
  ['an own evaluator', ON_SERVER, { evaluator: 'mine' }, 'unknown'],
  ['the same sites', AT_SITES, {}, 'same'],
  ['other sites', AT_SITES, { sites: ['bern', 'linz'] }, 'different'],
] as const)('a run is compared with one that has %s', (_, first, changes, verdict) => {
  expect(compareTestData([first, { ...first, ...changes }])).toBe(verdict);
});
