import { expect, test } from 'vitest';
import { type FirstLedger, migrated } from '../../src/package/visitor/migration';
import { TrainRepeatedly } from '../../src/package/visitor/train_repeatedly';
import { Browser, idOf } from './browser_with_ledger';

const entry = (example: string, index: number, rest: object = {}) => {
  return { id: idOf(example), label: String(index), index, rounds: [], countedIn: null, wasWrong: null, ...rest };
};

/** Open a stored ledger as a page does, in the open `round`. */
function open(browser: Browser, round: number, stored: Pick<FirstLedger, 'entries' | 'unsettled'>): Browser {
  const identity = { runStart: '2026', name: 'page-1', agreement: browser.ledger.agreement, tab: 'tab' };
  browser.ledger = migrated({ ...identity, judged: 5, corrected: 2, ...stored });
  expect(browser.ledger).toMatchObject(identity);
  expect(browser.ledger.entries).toMatchObject(stored.entries.map(({ id, label, index }) => ({ id, label, index })));
  expect(migrated(browser.ledger)).toBe(browser.ledger);
  for (const update of browser.ledger.updates) update.token ??= browser.token;
  browser.places.round = round;
  return browser;
}

test('a ledger of a trained run keeps its uses, arrivals and totals', () => {
  const entries = [
    entry('a', 0, { rounds: [1, 2, 3], countedIn: 1, wasWrong: false }),
    entry('b', 1, { rounds: [2, 3], countedIn: 3, wasWrong: true }),
    // Its label was changed after it had been sent.
    entry('c', 1, { wasWrong: false }),
    entry('d', 1),
  ];
  const browser = open(new Browser(new TrainRepeatedly(null)), 4, { entries });
  expect(browser.states).toEqual(['counted', 'counted', 'waiting', 'waiting']);
  expect(browser.next).toBe('c1 d1 b1');
  browser.send();
  expect([browser.next, browser.totals]).toEqual(['c1 d1', [6, 3]]);
});

test('a ledger with class sums keeps what has counted, and settles its open updates', async () => {
  const entries = [
    entry('a', 0, { rounds: [2], wasWrong: true, inModel: { 0: 2, 1: 1 } }),
    entry('b', 0, { rounds: [3], wasWrong: false }),
    entry('c', 0, { rounds: [3], wasWrong: false }),
  ];
  const first = { round: 3, place: 'place-1-r3', sha256: 'first', token: 'token' };
  const unsettled = [
    { ...first, answers: [entries[1]!], isAccepted: true },
    { ...first, place: 'place-3-r3', sha256: 'second', answers: entries.slice(1), isAccepted: false },
  ];
  const browser = open(new Browser(), 3, { entries, unsettled });
  expect([browser.states, browser.next]).toEqual([['counted', 'accepted', 'sent'], 'b0 c0']);
  await browser.endRound(first);
  expect([browser.answer('a1').states, browser.next]).toEqual([['counted', 'counted', 'waiting'], 'c0']);
  browser.send();
  expect(browser.totals).toEqual([5, 2]);
  browser.dropped = [1];
  await browser.answer('a0').poll();
  expect((await browser.answer('a1').poll()).next).toBe('c0 a1');
});
