/**
 * The `Rule` of runs in which visitors train by gradient steps: a visitor sends one update in a round, and uses each
 * example in up to three rounds. The terms of a protected run also limit the rounds of one browser, to bound its loss
 * of privacy.
 */
import { type Claim, decideClaim, usedRounds } from '../../privacy/own_rounds';
import type { Terms } from '../../privacy/policy';
import { VISITOR_ROUNDS } from '../../schemas/generated/constants';
import { attemptsOf, roundsIn } from './answer_state';
import type { Entry, Ledger } from './ledger';
import type { Need, Round, Rule } from './rule';

export class TrainRepeatedly implements Rule {
  readonly sendsClassSums = false;
  /** The engine does not wait for further examples, because the round would take no second update. */
  readonly lingerMs = 0;
  /** The rounds of a protected run in which this browser has trained. */
  #claimed: readonly number[] = [];

  /**
   * `terms` limit the rounds of a protected run, and are null in any other run. The used rounds are stored outside the
   * ledger, so deleting the examples does not reset them.
   */
  constructor(private terms: Terms | null) {}

  get isSpent(): boolean {
    // `spent` depends only on how many rounds were used, so it does not matter which round is asked about.
    return this.#claim(0) === 'spent';
  }

  /** Read the agreed terms and the used rounds again, since another tab may have changed them. */
  async refresh(ledger: Ledger | null): Promise<void> {
    // A visitor's stored consent always has the part `own`, with the terms under which their examples may be used.
    this.terms = ledger?.agreement.own!.terms ?? this.terms;
    if (this.terms) this.#claimed = await usedRounds(this.terms);
  }

  allowsUpdates(): boolean {
    return !this.isSpent;
  }

  /**
   * Return when the visitor should ask for a task. Without protection, it is never `later`: if the visitor has already
   * sent an update in this round, the gateway keeps the request waiting until the next one.
   */
  need(ledger: Ledger, round: Round): Need {
    if (this.isSpent || this.batch(ledger, round).length === 0) return 'none';
    return this.#claim(round.round) === 'granted' ? 'now' : 'later';
  }

  /** Return the examples for the next update, the least used ones first. */
  batch(ledger: Ledger, { max_examples }: Round): Entry[] {
    const uses = (entry: Entry): number => roundsIn(attemptsOf(ledger, entry));
    return ledger.entries
      .filter((entry) => this.maySend(ledger, entry))
      .sort((first, second) => uses(first) - uses(second))
      .slice(0, max_examples);
  }

  /** An answer of a dropped round is not trained again, even if an earlier model has it. */
  maySend(ledger: Ledger, entry: Entry): boolean {
    const attempts = attemptsOf(ledger, entry);
    return roundsIn(attempts) < VISITOR_ROUNDS && !attempts.some(({ isDropped }) => isDropped);
  }

  /** Return whether the visitor has already sent their one update of this round. */
  isFull({ updates }: Ledger, { round }: Round): boolean {
    return updates.some((update) => update.round === round);
  }

  /** This rule gives up no example to make room for new ones. */
  dispensable(): Entry[] {
    return [];
  }

  /** Return whether the terms allow training in this round, without recording anything. */
  #claim(round: number): Claim {
    return this.terms ? decideClaim(this.#claimed, round, this.terms) : 'granted';
  }
}
