/**
 * Decides when answers are sent in a run with class sums: at once, and so that each counts only once.
 *
 * An answer that counted twice would weigh double for ever. Within a round, a new update replaces the visitor's earlier
 * one, so it safely repeats that one's answers. An answer goes into another round only after a receipt has shown that
 * it has not counted. fedbus/visitors/answer_round.py has the server's side.
 */
import { UPDATES_PER_EXAMPLE } from '../../schemas/generated/constants';
import { type AnswerState, stateOf } from './answer_state';
import {
  contains,
  type Entry,
  isUnsettled,
  keptIn,
  type Ledger,
  printOf,
  type SentUpdate,
  updatesWith,
} from './ledger';
import type { Need, Round, Rule } from './rule';

/** The states in which an answer is not sent again. */
const FINAL: readonly AnswerState['name'][] = ['counted', 'dropped', 'lost'];

export class CountOnce implements Rule {
  readonly sendsClassSums = true;
  /** The model stays open this long for another answer, because opening it takes longer than computing and sending. */
  readonly lingerMs = 120_000;
  /** This rule limits the rounds of each answer, and never those of the whole browser. */
  readonly isSpent = false;

  /** `token` is the page's public access token for the gateway. */
  constructor(private readonly token: string) {}

  /** Do nothing, because this rule stores nothing outside the ledger. */
  async refresh(): Promise<void> {}

  /** If the stored consent does not cover class sums, the visitor is asked again at their next answer. */
  allowsUpdates({ agreement }: Ledger): boolean {
    return agreement.offer.facts?.hasClassSums === true;
  }

  need(ledger: Ledger, round: Round): Need {
    if (!this.allowsUpdates(ledger)) return 'none';
    const sent = this.#replaceable(ledger, round.round);
    const batch = this.batch(ledger, round);
    // Each new or changed answer causes another update, which replaces the last. The server limits their number in one
    // round, in proportion to the examples that an update may contain. Further answers wait for the next round.
    const mayReplaceAgain = sent.length < UPDATES_PER_EXAMPLE * round.max_examples;
    if (batch.length > 0 && !hasDelivered(sent.at(-1), batch) && mayReplaceAgain) return 'now';
    const isUnderway = (entry: Entry): boolean => ['waiting', 'sent'].includes(stateOf(ledger, entry).name);
    return ledger.entries.some(isUnderway) ? 'later' : 'none';
  }

  batch(ledger: Ledger, { round, max_examples }: Round): Entry[] {
    const open = ledger.entries.filter((entry) => this.maySend(ledger, entry, round));
    // The new update replaces the earlier one. Examples that were in that come first, so the limit never cuts them off.
    const earlier = this.#lastAccepted(ledger, round)?.answers ?? [];
    const wasSent = (entry: Entry): boolean => earlier.some(({ example }) => example === printOf(entry).example);
    return [...open.filter(wasSent), ...open.filter((entry) => !wasSent(entry))].slice(0, max_examples);
  }

  /** Return whether an answer can go into this round's update, without counting twice or displacing another one. */
  maySend(ledger: Ledger, entry: Entry, round: number): boolean {
    if (!this.allowsUpdates(ledger) || isFinal(ledger, entry)) return false;
    const replaceable = this.#replaceable(ledger, round);
    const mayCount = updatesWith(ledger, entry).filter((update) => isUnsettled(update) && !update.isDropped);
    if (mayCount.some((update) => !replaceable.includes(update))) return false;
    // A further update could not repeat an answer that has arrived and is deleted, and so would take it back.
    return this.#lastAccepted(ledger, round)?.answers.every(keptIn(ledger)) ?? true;
  }

  /** Return whether answers are waiting that this round cannot take. */
  isFull(ledger: Ledger, round: Round): boolean {
    return this.need(ledger, round) === 'later';
  }

  dispensable(ledger: Ledger): Entry[] {
    return ledger.entries.filter((entry) => isFinal(ledger, entry));
  }

  /** Return the updates that a new one for this round replaces. */
  #replaceable({ updates }: Ledger, round: number): SentUpdate[] {
    return updates.filter((update) => isUnsettled(update) && update.round === round && update.token === this.token);
  }

  #lastAccepted(ledger: Ledger, round: number): SentUpdate | undefined {
    return this.#replaceable(ledger, round)
      .filter(({ outcome }) => outcome === 'accepted')
      .at(-1);
  }
}

const isFinal = (ledger: Ledger, entry: Entry): boolean => FINAL.includes(stateOf(ledger, entry).name);

/** Return whether the gateway has accepted an update with exactly these answers. */
function hasDelivered(update: SentUpdate | undefined, batch: readonly Entry[]): boolean {
  if (update?.outcome !== 'accepted' || update.answers.length !== batch.length) return false;
  return batch.every((entry) => contains(update, printOf(entry)));
}
