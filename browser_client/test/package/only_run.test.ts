import { expect, test } from 'vitest';
import { onlyOf } from '../../src/package/only_run';

const [open, waiting, finished] = [{ status: 'running' }, { status: 'waiting' }, { status: 'completed' }];

test('a page means the only open run, or else the only run', () => {
  expect(onlyOf([finished, open])).toBe(open);
  expect(onlyOf([finished])).toBe(finished);
  expect(onlyOf([open, waiting])).toBeUndefined();
});
