/** A visitor's ledger and rule, with a gateway whose responses a test sets. */
import { createHash } from 'node:crypto';
import type { VisitorState } from '../../src/package/api';
import { stateOf } from '../../src/package/visitor/answer_state';
import { CountOnce } from '../../src/package/visitor/count_once';
import type { Ledger } from '../../src/package/visitor/ledger';
import * as edits from '../../src/package/visitor/ledger_edits';
import { review } from '../../src/package/visitor/review';
import type { Rule } from '../../src/package/visitor/rule';
import { describe } from '../../src/package/visitor/status';
import type { SharedModel } from '../../src/schemas/generated/gateway';

export const idOf = (example: string): string => createHash('sha256').update(example).digest('hex');
const EXAMPLES = new Map([...'abcd'].map((example) => [idOf(example), example]));

/** An answer is written as its example and its class, such as `a0`. The model always predicts class 0. */
export class Browser {
  ledger: Ledger;
  token = 'token';
  readonly places = { round: 1, max_examples: 3, count: 2, taken: 0 };
  /** The rounds that the operator has dropped. */
  dropped: readonly number[] = [];
  /** What the gateway reports instead of an open run whose newest model is shared. */
  model: Partial<SharedModel> = {};
  readonly #counted: Record<string, string> = {};
  #sent = 0;

  constructor(
    public rule: Rule = new CountOnce('token'),
    offer: object = { facts: { hasClassSums: rule.sendsClassSums, masks: null } },
  ) {
    const empty = { entries: [], updates: [], pseudonyms: [], classes: ['0', '1'], round: 0 };
    this.ledger = { agreement: { offer }, ...empty } as unknown as Ledger;
  }

  answer(...answers: string[]): this {
    const entries = answers.map(([example, label]) => ({ id: idOf(example!), label: label!, index: Number(label) }));
    edits.addEntries(this.ledger, entries);
    return this;
  }

  delete(example?: string): this {
    edits.deleteEntries(this.ledger, example && idOf(example));
    return this;
  }

  /** The answers of the next update, or why there is none. */
  get next(): string {
    const need = this.rule.need(this.ledger, this.places);
    const batch = this.rule.batch(this.ledger, this.places);
    return need === 'now' ? batch.map(({ id, index }) => EXAMPLES.get(id)! + index).join(' ') : need;
  }

  get states(): string[] {
    return this.ledger.entries.map((entry) => stateOf(this.ledger, entry).name);
  }

  /** The examples and corrections that the last update has reported in all. */
  get totals(): number[] {
    const { judged, corrected } = this.ledger.updates.at(-1)!;
    return [judged, corrected];
  }

  get shown(): VisitorState {
    const contents = new Map([...EXAMPLES].map(([id, example]) => [id, { example, shard: new Uint8Array() }]));
    return describe({ ledger: this.ledger, contents, hasStorage: true }, this.rule, this.#model, 'queued', true);
  }

  get #model(): SharedModel {
    const standing = { pseudonym: 'visitor-1', dropped: this.dropped.map((first) => ({ first, last: first })) };
    const { places } = this;
    return { round: places.round - 1, is_open: true, places, standings: [standing], ...this.model } as SharedModel;
  }

  send({ isAccepted = true } = {}): edits.Update {
    const { ledger, places, token } = this;
    const entries = this.rule.batch(ledger, places);
    const update = { round: places.round, place: `place-1-r${places.round}`, sha256: String(this.#sent++), token };
    const batch = { entries, verdicts: edits.verdictsOf(ledger, entries, token) };
    edits.noteSent(ledger, update, batch, Array(entries.length).fill(0));
    if (isAccepted) edits.noteAccepted(ledger, update);
    return update;
  }

  async poll(): Promise<this> {
    const receipt = async () => ({ is_final: true, counted: this.#counted });
    const gateway = { token: this.token, model: async () => this.#model, receipt };
    const { edit } = await review(gateway, 'run', structuredClone(this.ledger));
    edit(this.ledger);
    return this;
  }

  endRound(counted?: edits.Update): Promise<this> {
    if (counted) this.#counted[counted.place] = counted.sha256;
    this.places.round += 1;
    return this.poll();
  }
}
