import { expect, test } from 'vitest';
import { CountOnce } from '../../src/package/visitor/count_once';
import type { Ledger } from '../../src/package/visitor/kept';
import { addEntries, deleteEntries, noteUse } from '../../src/package/visitor/ledger_edits';
import type { Update } from '../../src/package/visitor/rule';
import type { Keepable } from '../../src/package/worker/messages';
import type { SharedModel } from '../../src/schemas/generated/gateway';

/** A browser with its ledger. An answer is written as its example and its class, such as `a0`. */
class Browser {
  readonly ledger: Ledger;
  readonly places = { round: 1, max_examples: 3 };
  rule = this.ruleFor('token');
  #counted: readonly Update[] = [];
  #sent = 0;

  constructor(offer: object = { facts: { hasClassSums: true } }) {
    this.ledger = { agreement: { offer }, entries: [], judged: 0, corrected: 0 } as unknown as Ledger;
  }

  ruleFor(token: string): CountOnce {
    const digests = () => Object.fromEntries(this.#counted.map(({ place, sha256 }) => [place, sha256]));
    return new CountOnce(token, async () => ({ is_final: true, counted: digests() }));
  }

  answer(...answers: string[]): this {
    const examples = answers.map(([id, label]) => ({ id, label, index: Number(label) }) as Keepable);
    addEntries(this.ledger, examples);
    return this;
  }

  /** The answers of the next update, or why there is none. */
  get next(): string {
    const need = this.rule.need(this.ledger, this.places);
    const batch = this.rule.batch(this.ledger, this.places);
    return need === 'now' ? batch.map(({ id, index }) => id + index).join(' ') : need;
  }

  send({ isAccepted = true } = {}): Update {
    const answers = structuredClone(this.rule.batch(this.ledger, this.places));
    const { round } = this.places;
    const update = { round, place: `place-1-r${round}`, sha256: String(this.#sent++), answers };
    noteUse(this.ledger, answers, round, []);
    this.rule.noteSent(this.ledger, update);
    if (isAccepted) this.rule.noteAccepted(this.ledger, update);
    return update;
  }

  async endRound(...counted: Update[]): Promise<void> {
    this.#counted = counted;
    this.places.round += 1;
    const edits = await this.rule.review(this.ledger, { places: this.places } as SharedModel);
    for (const edit of edits) edit(this.ledger);
  }
}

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

test('an answer goes into at most three rounds', async () => {
  const browser = new Browser().answer('a0');
  for (let round = 1; round <= 3; round++) {
    browser.send({ isAccepted: false });
    expect(browser.next).toBe('a0');
    await browser.endRound();
  }
  expect(browser.next).toBe('none');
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
  expect(browser.ledger.judged).toBe(1);
});

test('with a new token, the answers of the open round are not sent again', () => {
  const browser = new Browser();
  browser.answer('a0').send();
  browser.rule = browser.ruleFor('another');
  expect(browser.answer('b0').next).toBe('b0');
});

test('only answers that are in a model make room, and a deleted one leaves no trace', async () => {
  const browser = new Browser();
  await browser.endRound(browser.answer('a0').send());
  browser.answer('§0').send();
  expect(browser.rule.dispensable(browser.ledger).map(({ id }) => id)).toEqual(['a']);
  deleteEntries(browser.ledger, browser.ledger.entries);
  expect(JSON.stringify(browser.ledger)).not.toContain('§');
});

test('examples that a released page has kept are not sent without consent to class sums', () => {
  expect(new Browser({}).answer('a0').next).toBe('none');
});
