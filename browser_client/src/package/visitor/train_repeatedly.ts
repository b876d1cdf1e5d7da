/**
 * The `Rule` of runs in which visitors train by gradient steps: a visitor sends one update in a round, and uses each
 * example in up to three rounds. A protected run also limits the rounds of one browser, to bound its loss of privacy.
 */
import { type Claim, decideClaim, usedRounds } from '../../privacy/own_rounds';
import type { Terms } from '../../privacy/policy';
import { VISITOR_ROUNDS } from '../../schemas/generated/constants';
import { entriesOf, type Entry, type Ledger } from './kept';
import type { Edit, Need, Round, Rule, Update } from './rule';

export class TrainRepeatedly implements Rule {
  readonly sendsClassSums = false;
  readonly lingerMs = 0;
  /** The rounds of a protected run in which this browser has trained. */
  #claimed: readonly number[] = [];

  /** `terms` are those of a protected run. Their limit also holds for a visitor who has deleted their examples. */
  constructor(private terms: Terms | null) {}

  get isSpent(): boolean {
    // No round has the number 0, so this asks about a round that the browser has not used.
    return this.#claim(0) === 'spent';
  }

  async refresh(ledger: Ledger | null): Promise<void> {
    this.terms = ledger?.agreement.own!.terms ?? this.terms;
    if (this.terms) this.#claimed = await usedRounds(this.terms);
  }

  /** In a plain run, the gateway keeps a request waiting until the next round. */
  need(ledger: Ledger, round: Round): Need {
    if (this.isSpent || this.batch(ledger, round).length === 0) return 'none';
    return this.#claim(round.round) === 'granted' ? 'now' : 'later';
  }

  /** The least used examples come first. */
  batch(ledger: Ledger, { max_examples }: Round): Entry[] {
    return ledger.entries
      .filter((entry) => this.maySend(ledger, entry))
      .sort((first, second) => first.rounds.length - second.rounds.length)
      .slice(0, max_examples);
  }

  maySend(ledger: Ledger, entry: Entry): boolean {
    return !this.isFinished(ledger, entry);
  }

  isFull({ entries }: Ledger, { round }: Round): boolean {
    return entries.some(({ rounds }) => rounds.includes(round));
  }

  /** The rounds of each entry are all that this rule needs. */
  noteSent(): void {}

  noteAccepted(ledger: Ledger, { answers, round }: Update): void {
    for (const entry of entriesOf(ledger, answers)) entry.countedIn ??= round;
  }

  /** A lost update costs only one of an example's rounds, so nothing is asked. */
  async review(): Promise<Edit[]> {
    return [];
  }

  arrivedIn(_: Ledger, entry: Entry): number | null {
    return entry.countedIn;
  }

  isFinished(_: Ledger, entry: Entry): boolean {
    return entry.rounds.length >= VISITOR_ROUNDS;
  }

  dispensable(): Entry[] {
    return [];
  }

  #claim(round: number): Claim {
    return this.terms ? decideClaim(this.#claimed, round, this.terms) : 'granted';
  }
}
