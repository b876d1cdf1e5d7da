import { expect, test } from 'vitest';
import { decideClaim } from '../../src/privacy/own_rounds';
import type { Terms } from '../../src/privacy/policy';
import type { Task, TaskSpec } from '../../src/schemas/generated/protocol';
import { Admission } from '../../src/training/admission';
import { termsOf } from '../privacy/helpers';

const PLAIN = { has_control: false, personal: [] as readonly string[], ditto: 0 } as TaskSpec;

/** Return the rounds in which own examples are used, and the last reason against them. */
async function offer(agreed: Terms | null, terms: Terms | null, rounds: number[], canStore = true): Promise<unknown> {
  const [claimed, used]: number[][] = [[], []];
  let reason = '';
  const admission = new Admission(
    (text) => (reason = text),
    async (round, given) => {
      if (!canStore) throw new Error('no storage');
      const claim = decideClaim(claimed!, round, given);
      if (claim === 'granted') claimed!.push(round);
      return claim;
    },
  );
  admission.own = { run: 'r', terms: agreed, shard: new Uint8Array(), labels: [] };
  expect(await admission.ownFor({ run: 'other', round: 1 } as Task, PLAIN, terms)).toBeNull();
  for (const round of rounds) if (await admission.ownFor({ run: 'r', round } as Task, PLAIN, terms)) used!.push(round);
  return [used, reason];
}

test.each([
  ['once per round of a plain run', null, [1, 2, 3], ''],
  ['once per round of a protected run', termsOf(), [1, 2, 3], ''],
  ['at most max_participations times', termsOf({ max_participations: 2 }), [1, 2], 'as often as'],
  ['never twice for one sum of an asynchronous run', termsOf({ max_staleness: 1 }), [1, 3], ''],
  ['not with too little noise', termsOf({ noise: 0.499 }), [], 'at least 0.5'],
  ['not in too small sums', termsOf({ min_users: 9 }), [], 'at least 10'],
])('own examples are used %s', async (_, terms, used, reason) => {
  expect(await offer(terms, terms, [1, 1, 2, 1, 3])).toEqual([used, expect.stringContaining(reason)]);
});

test.each([
  ['no protection', null],
  ['less noise', termsOf({ noise: 1 })],
  ['no outside helper', termsOf({ noise: 2 }, ['own'])],
])('own examples are not used if the run turns out to have %s', async (_, terms) => {
  expect(await offer(termsOf({ noise: 2 }), terms, [1])).toEqual([[], expect.stringContaining('other terms')]);
});

test('own examples are not used if their use cannot be recorded', async () => {
  expect(await offer(termsOf(), termsOf(), [1], false)).toEqual([[], expect.stringContaining('cannot store')]);
});

test.each([{ has_control: true }, { personal: ['head'] }, { ditto: 0.1 }])(
  'own examples shape no state that strangers can download in a run with %o',
  async (method) => {
    const reasons: string[] = [];
    const admission = new Admission((reason) => reasons.push(reason));
    const own = { run: 'r', terms: null, shard: new Uint8Array(), labels: [] };
    const ask = (round: number) => admission.ownFor({ run: 'r', round } as Task, { ...PLAIN, ...method }, null);
    admission.own = own;
    expect(await ask(1)).toBe(own);
    admission.own = { ...own, isPublic: true };
    expect(await ask(2)).toBeNull();
    expect(reasons).toEqual([expect.stringContaining('other visitors can download')]);
  },
);

test.each([
  ['class sums without noise, in any number of rounds', true, 9, {}, null],
  ['no class sums for too small sums', true, 9, { min_users: 9 }, 'at least 10'],
  ['no training without noise', false, 0, {}, 'at least 0.5'],
  ['no training after consent to class sums', true, 0, {}, 'asks for training'],
  ['no class sums after consent to training', false, 9, {}, 'asks for class sums'],
])('a visitor sends %s', async (_, sendsClassSums, sums, changes, refusal) => {
  const terms = termsOf({ noise: 0, ...changes });
  const admission = new Admission(
    () => undefined,
    async () => 'spent',
  );
  admission.own = { run: 'r', terms, sendsClassSums, shard: new Uint8Array(), labels: [] };
  const used = admission.ownFor({ run: 'r', round: 1, shard: null } as Task, { ...PLAIN, sums }, terms);
  if (refusal === null) expect(await used).toBe(admission.own);
  else await expect(used).rejects.toThrow(refusal);
});
