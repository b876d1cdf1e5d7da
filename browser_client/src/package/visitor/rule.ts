/**
 * The interface of the rules that decide when each of a visitor's examples is sent: `CountOnce` and `TrainRepeatedly`.
 *
 * A rule works on the ledger, the browser's stored record with an entry for each example (kept.ts). To send an update,
 * the visitor needs a place, which is one of the tasks of a round.
 */
import type { Places, SharedModel } from '../../schemas/generated/gateway';
import type { Answer, Entry, Ledger } from './kept';

/** The part of a round that the rules need. */
export type Round = Pick<Places, 'round' | 'max_examples'>;

/** Whether a visitor needs a place now, in a later round, or not at all. */
export type Need = 'now' | 'later' | 'none';

/** An update that is about to leave the browser. */
export interface Update {
  readonly round: number;
  readonly place: string;
  readonly sha256: string;
  readonly answers: readonly Answer[];
}

export type Edit = (ledger: Ledger) => void;

/** Methods that begin with `note` change the ledger, and run in its transaction. */
export interface Rule {
  readonly sendsClassSums: boolean;
  /** Milliseconds for which engine and connection wait for another answer. */
  readonly lingerMs: number;
  /** True if the run's protection allows this browser no further round. */
  readonly isSpent: boolean;

  /** Read what the rule stores outside the ledger. */
  refresh(ledger: Ledger | null): Promise<void>;
  need(ledger: Ledger, round: Round): Need;
  /** Return the examples of an update for this round. */
  batch(ledger: Ledger, round: Round): Entry[];
  /** Return whether an update may have this example. Another tab may have sent it since `batch`. */
  maySend(ledger: Ledger, entry: Entry, round: number): boolean;
  /** Return whether the round takes nothing more from this visitor. */
  isFull(ledger: Ledger, round: Round): boolean;

  noteSent(ledger: Ledger, update: Update): void;
  noteAccepted(ledger: Ledger, update: Update): void;
  /** Ask what has become of the updates of past rounds. Return the changes to the ledger. */
  review(ledger: Ledger, model: SharedModel): Promise<Edit[]>;

  /** Return the round in which an example has arrived, or null. */
  arrivedIn(ledger: Ledger, entry: Entry): number | null;
  /** Return whether an example will not be sent again. */
  isFinished(ledger: Ledger, entry: Entry): boolean;
  /** Return the examples that may be deleted to make room for new ones, the oldest first. */
  dispensable(ledger: Ledger): Entry[];
}
