import { describe, expect, test } from 'vitest';
import { CountOnce } from '../../src/package/visitor/count_once';
import { Kept } from '../../src/package/visitor/kept';
import { relabel } from '../../src/package/visitor/ledger_edits';
import { review } from '../../src/package/visitor/review';
import { examplesOf } from '../../src/package/visitor/status';
import { TrainRepeatedly } from '../../src/package/visitor/train_repeatedly';
import type { SharedModel } from '../../src/schemas/generated/gateway';
import { Browser, idOf } from './browser_with_ledger';

describe('with class sums', () => {
  test('an answer without an acknowledgement goes into no other round before its receipt', () => {
    const browser = new Browser().answer('a0');
    browser.send({ isAccepted: false });
    expect(browser.next).toBe('a0');
    browser.places.round = 2;
    expect(browser.answer('b0').next).toBe('b0');
  });

  test('if an earlier update has counted, only the newer answers are sent again', async () => {
    const browser = new Browser();
    const first = browser.answer('a0').send();
    browser.answer('b0').send();
    expect(browser.next).toBe('none');
    await browser.endRound(first);
    expect(browser.next).toBe('b0');
  });

  test('an answer goes into at most three rounds, unless it is given again', async () => {
    const browser = new Browser().answer('a0');
    for (let round = 1; round <= 3; round++) {
      browser.send({ isAccepted: false });
      expect(browser.next).toBe('a0');
      await browser.endRound();
    }
    expect([browser.next, browser.shown.status.answers]).toEqual(['none', 'lost']);
    expect(browser.answer('a0').next).toBe('a0');
  });

  test('a round takes a limited number of answers and of updates', async () => {
    const browser = new Browser().answer('a0', 'b0', 'c0', 'd0');
    const update = browser.send();
    expect(browser.next).toBe('later');
    await browser.endRound(update);
    for (let attempt = 1; attempt <= 6; attempt++) {
      expect(browser.next).toBe('d0');
      browser.send({ isAccepted: false });
    }
    expect(browser.next).toBe('later');
  });

  test('another label replaces the first in its round, and later each label counts once', async () => {
    const browser = new Browser();
    browser.answer('a0').send();
    expect(browser.answer('a1').next).toBe('a1');
    await browser.endRound(browser.send());
    expect(browser.answer('a0').next).toBe('a0');
    await browser.endRound(browser.send());
    expect(browser.answer('a1').next).toBe('none');
    expect(browser.totals).toEqual([1, 0]);
  });

  test('a label that is changed back is sent again if the other one may have arrived', () => {
    const browser = new Browser();
    browser.answer('a0').send();
    browser.answer('a1').send({ isAccepted: false });
    expect([browser.answer('a0').next, browser.states]).toEqual(['a0', ['sent']]);
  });

  test('with a new token, the answers of the open round are not sent again, and the totals start anew', () => {
    const browser = new Browser();
    browser.answer('a0').send();
    Object.assign(browser, { token: 'another', rule: new CountOnce('another') });
    expect(browser.answer('b1').next).toBe('b1');
    browser.send();
    expect(browser.totals).toEqual([1, 1]);
  });

  test('only answers that are in a model make room', async () => {
    const browser = new Browser();
    await browser.endRound(browser.answer('a0').send());
    browser.answer('b0').send();
    expect(browser.rule.dispensable(browser.ledger).map(({ id }) => id)).toEqual([idOf('a')]);
  });

  test('an answer that is deleted and given again counts once, in its round and later', async () => {
    const browser = new Browser();
    const update = browser.answer('a0').send();
    expect([browser.delete().answer('a0').next, browser.states]).toEqual(['none', ['accepted']]);
    await browser.endRound(update);
    expect([browser.delete().answer('a0').next, browser.states]).toEqual(['none', ['counted']]);
  });

  test('a new answer waits for the next round rather than displace a deleted one that has arrived', async () => {
    const browser = new Browser();
    const update = browser.answer('a0').send();
    expect([browser.delete().answer('b0').next, browser.shown.status.answers]).toEqual(['later', 'nextRound']);
    expect((await browser.endRound(update)).next).toBe('b0');
  });

  test('examples that a released page has kept are not sent without consent to class sums', () => {
    expect(new Browser(new CountOnce('token'), {}).answer('a0').next).toBe('none');
  });
});

describe.each([
  ['class sums', () => new Browser()],
  ['training', () => new Browser(new TrainRepeatedly(null))],
])('with %s', (_, open) => {
  test('an answer that is withdrawn or changed before it arrives is in no total', () => {
    const browser = open();
    browser.answer('a1', 'b1').send({ isAccepted: false });
    browser.delete('a').answer('b0').send();
    expect(browser.totals).toEqual([1, 0]);
  });

  test('an answer that has counted without an acknowledgement is in the totals once', async () => {
    const browser = open();
    await browser.endRound(browser.answer('a1').send({ isAccepted: false }));
    browser.delete().answer('a1', 'b0').send();
    expect(browser.totals).toEqual([2, 1]);
  });

  test.each([true, false])('a dropped answer is sent only if it is given again (counted: %s)', async (hasCounted) => {
    const browser = open();
    const update = browser.answer('a1').send();
    browser.dropped = [1];
    await browser.endRound(hasCounted ? update : undefined);
    expect([browser.next, browser.states]).toEqual(['none', ['dropped']]);
    expect(browser.shown.status).toMatchObject({ answers: null, arrived: 0, dropped: 1, model: null });
    expect(browser.answer('a1').next).toBe('a1');
  });

  test('an answer that is repeated before the page hears of its drop is sent again', async () => {
    const browser = open();
    await browser.endRound(browser.answer('a1').send());
    browser.dropped = [1];
    expect((await browser.answer('a1').poll()).states).toEqual(['waiting']);
  });

  test('an answer that was repeated before its drop stays dropped', async () => {
    const browser = open();
    await browser.endRound(browser.answer('a1').send());
    await browser.answer('a1').poll();
    browser.dropped = [1];
    expect((await browser.poll()).states).toEqual(['dropped']);
  });

  test('an answer counts again if the operator undoes its drop', async () => {
    const browser = open();
    browser.dropped = [1];
    await browser.endRound(browser.answer('a1').send());
    browser.dropped = [];
    expect((await browser.poll()).states).toEqual(['counted']);
  });

  test('the status follows the model that has the answer', async () => {
    const browser = open();
    const update = browser.answer('a1').send();
    expect(browser.shown.status.model).toBe('waiting');
    await browser.endRound(update);
    const models = [{ round: 0, awaits_score: true }, { round: 0 }, {}].map((model) => {
      browser.model = model;
      return browser.shown.status.model;
    });
    expect(models).toEqual(['coming', 'withheld', 'here']);
  });

  test('with a period, the status names the time and the visitors that the quorum lacks', async () => {
    const browser = open();
    const update = browser.answer('a1').send();
    const textWith = (missing: number, periodEnd: Date): string => {
      browser.model = { places: { ...browser.places, count: 9, missing, period_end: periodEnd.toISOString() } };
      return browser.shown.text.replace(/.*arrived\. /, '').replace(/\s/g, ' ');
    };
    const [past, future] = [new Date(0), new Date(2999, 0, 1, 14, 29, 10)];
    expect(textWith(1, future)).toBe('The next model is due by 2:30 PM, if 1 more visitor takes part.');
    expect(textWith(0, future)).toBe('The next model is due by 2:30 PM.');
    expect(textWith(1, past)).toBe('The next model is waiting for 1 more visitor.');
    expect(textWith(0, past)).toBe('The next model is being made.');
    browser.model = {};
    await browser.endRound(update);
    expect(textWith(2, future)).toBe('The new model is here.');
  });

  test('a receipt settles no update that another tab has sent meanwhile with a new token', async () => {
    const browser = open();
    browser.answer('a1').send();
    const before = structuredClone(browser.ledger);
    const model = async () => ({ places: { round: 2 }, standings: [] }) as unknown as SharedModel;
    const gateway = { token: 'token', model, receipt: async () => ({ is_final: true, counted: {} }) };
    const { edit } = await review(gateway, 'run', before);
    browser.token = 'new';
    browser.answer('b1').send();
    edit(browser.ledger);
    expect(browser.ledger.updates.map(({ outcome }) => outcome)).toEqual(['missed', 'accepted']);
  });

  test('without a gateway, an unsent answer of a finished run does not seem to wait', () => {
    const { ledger } = open().answer('a1');
    const contents = new Map([[idOf('a'), { example: 'a', shard: new Uint8Array() }]]);
    const stateIn = (round: number | null) =>
      examplesOf({ ledger: { ...ledger, round }, contents, hasStorage: true })[0]!.state;
    expect([stateIn(0), stateIn(null)]).toEqual(['waiting', 'lost']);
  });

  test('before the first round, an answer waits for that, and not for other visitors', () => {
    const browser = open().answer('a1');
    browser.places.round = 0;
    expect(browser.shown.status).toMatchObject({ answers: 'nextRound', model: null });
  });

  test('a deleted example leaves only a fingerprint, and none once the run is over', async () => {
    const browser = open();
    await browser.endRound(browser.answer('a1').send());
    expect(JSON.stringify(browser.delete().ledger)).not.toContain(idOf('a'));
    browser.model = { places: null };
    expect((await browser.poll()).ledger.updates.flatMap(({ answers }) => answers)).toEqual([]);
  });
});

test('training stops for an answer of a dropped round, although an earlier model has it', async () => {
  const browser = new Browser(new TrainRepeatedly(null));
  await browser.endRound(browser.answer('a1').send());
  browser.send();
  browser.dropped = [2];
  await browser.endRound();
  expect([browser.next, browser.states]).toEqual(['none', ['counted']]);
});

test('the ledger forgets the oldest updates of deleted examples, and none of a kept one', async () => {
  const browser = new Browser();
  await browser.endRound(browser.answer('a0').send());
  for (let example = 0; example < 401; example++) {
    browser.answer(`${String.fromCharCode(1_000 + example)}0`);
    await browser.endRound(browser.send());
    browser.ledger.entries.pop();
  }
  expect([browser.ledger.updates.length, browser.states, browser.totals]).toEqual([401, ['counted'], [402, 0]]);
});

test('a page of an earlier run refuses an answer that it cannot store', async () => {
  const kept = new Kept('run', '2026');
  const { ledger } = new Browser();
  kept.ledger = { ...ledger, runStart: '2027' };
  await expect(kept.change(() => ledger)).rejects.toMatchObject({ code: 'no_run' });
  await kept.change((stored) => stored);
  expect(kept.ledger).toBeNull();
});

describe('an earlier label', () => {
  const earlier = ({ shown }: Browser) => shown.examples.map(({ earlierLabels }) => earlierLabels);

  test('is named while it counts, whatever has become of the present one', async () => {
    const browser = new Browser();
    await browser.endRound(browser.answer('a0', 'b0').send());
    await browser.endRound(browser.answer('b1').send());
    expect(earlier(browser)).toEqual([[], ['0']]);
    browser.dropped = [1, 2];
    expect(earlier(await browser.poll())).toEqual([[], []]);
    browser.dropped = [2];
    expect([earlier(await browser.poll()), browser.states[1]]).toEqual([[[], ['0']], 'dropped']);
  });

  test('counts until an update of its round replaces it', async () => {
    const browser = new Browser();
    browser.answer('a1').send();
    expect(earlier(browser.answer('a0'))).toEqual([['1']]);
    const update = browser.send();
    expect(earlier(browser)).toEqual([[]]);
    expect(earlier(await browser.endRound(update))).toEqual([[]]);
  });

  test('is a number in a regression, and null without the names of the classes', async () => {
    const browser = new Browser(new TrainRepeatedly(null));
    await browser.endRound(browser.answer('a1').send());
    browser.ledger.entries = [{ ...browser.ledger.entries[0]!, label: 0.2, index: 0 }];
    expect(earlier(browser)).toEqual([[1]]);
    browser.ledger.classes = [];
    expect(earlier(browser)).toEqual([[null]]);
  });
});

test('the pseudonym is shown while an update may count, even if all examples are deleted at once', async () => {
  const browser = await new Browser().answer('a0').poll();
  expect(browser.shown.pseudonyms).toEqual([]);
  browser.send({ isAccepted: false });
  expect(browser.delete().shown.pseudonyms).toEqual(['visitor-1']);
  await browser.answer('b0').endRound();
  expect(browser.shown.pseudonyms).toEqual([]);
  browser.send();
  browser.dropped = [2];
  expect((await browser.endRound()).shown.pseudonyms).toEqual(['visitor-1']);
});

test('a label cannot be changed while the classes are unknown', () => {
  const { ledger } = new Browser().answer('a0');
  expect(() => relabel(ledger, idOf('a'), '1', [])).toThrow('does not know the classes');
});

test('a label is changed to one of the stored classes, or to the level nearest to a number', () => {
  const { ledger } = new Browser().answer('a0');
  relabel(ledger, idOf('a'), '1');
  expect(ledger.entries).toMatchObject([{ label: '1', index: 1 }]);
  expect(() => relabel(ledger, idOf('a'), '2')).toThrow('no label 2');
  expect(() => relabel(ledger, idOf('b'), '1')).toThrow('does not keep');
  ledger.entries = [{ ...ledger.entries[0]!, label: 0.9 }];
  relabel(ledger, idOf('a'), 0.2);
  expect(ledger.entries).toMatchObject([{ label: 0.2, index: 0 }]);
  expect(() => relabel(ledger, idOf('a'), NaN)).toThrow('no label NaN');
});
