/** The interface of the rules that decide when answers are sent. */
import type { Places } from '../../schemas/generated/gateway';
import type { Entry, Ledger } from './ledger';

/** The number of the open round, and the most examples that one of its updates may contain. */
export type Round = Pick<Places, 'round' | 'max_examples'>;

/** Whether a visitor needs a place now, in a later round, or not at all. */
export type Need = 'now' | 'later' | 'none';

/**
 * For each update, `Visitor` (visitor.ts) goes through these steps:
 * 1. It asks for a place while `need` returns `now`.
 * 2. With a place, it computes an update from the examples of `batch`.
 * 3. It checks each example with `maySend`, and notes the update. Both happen in one transaction on the ledger, so
 *    that no other tab can send the same examples in between.
 * 4. It uploads the update.
 */
export interface Rule {
  readonly sendsClassSums: boolean;
  /** Milliseconds for which the model stays open, in case the visitor gives another answer. */
  readonly lingerMs: number;
  /** True if this browser has taken part in as many rounds as the run's privacy terms allow. */
  readonly isSpent: boolean;

  /** Read again what the rule stores outside the ledger. It is called after a change of the ledger. */
  refresh(ledger: Ledger | null): Promise<void>;
  /** Return whether the consent and the run's terms allow any further update. */
  allowsUpdates(ledger: Ledger): boolean;
  /** Return when the visitor needs a place, given that `round` is open. */
  need(ledger: Ledger, round: Round): Need;
  /** Return the examples of an update for this round. */
  batch(ledger: Ledger, round: Round): Entry[];
  /** Return whether an update may have this example. Another tab may have sent it since `batch`. */
  maySend(ledger: Ledger, entry: Entry, round: number): boolean;
  /** Return whether the round takes nothing more from this visitor. */
  isFull(ledger: Ledger, round: Round): boolean;
  /** Return the examples that may be deleted to make room for new ones, the oldest first. */
  dispensable(ledger: Ledger): Entry[];
}
