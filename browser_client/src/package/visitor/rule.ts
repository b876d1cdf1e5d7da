/**
 * The interface of the rules that decide when the examples that a website's visitor has labelled (answers) are sent.
 * `TrainRepeatedly` trains on each in several rounds. `CountOnce` is for runs with class sums, whose updates are sums
 * of the examples' features for each class, and must count each example only once.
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
  /** Milliseconds for which the model and the connection stay open, in case the visitor gives another answer. */
  readonly lingerMs: number;
  /** True if this browser has taken part in as many rounds as the run's privacy terms allow. */
  readonly isSpent: boolean;

  /** Read again what the rule stores outside the ledger. It is called after a change of the ledger. */
  refresh(ledger: Ledger | null): Promise<void>;
  /** Return when the visitor needs a place, given that `round` is open. */
  need(ledger: Ledger, round: Round): Need;
  /** Return the examples of an update for this round. */
  batch(ledger: Ledger, round: Round): Entry[];
  /** Return whether an update may have this example. Another tab may have sent it since `batch`. */
  maySend(ledger: Ledger, entry: Entry, round: number): boolean;
  /** Return whether the round takes nothing more from this visitor. */
  isFull(ledger: Ledger, round: Round): boolean;

  /** Record an update just before it leaves the browser. */
  noteSent(ledger: Ledger, update: Update): void;
  /** Record that the gateway has accepted an update. */
  noteAccepted(ledger: Ledger, update: Update): void;
  /** Find out which earlier updates have counted. It is called after each poll, and the caller applies the edits. */
  review(ledger: Ledger, model: SharedModel): Promise<Edit[]>;

  /** Return the round for which the gateway has accepted an update with this example, or null. */
  arrivedIn(ledger: Ledger, entry: Entry): number | null;
  /** Return whether an example will not be sent again. */
  isFinished(ledger: Ledger, entry: Entry): boolean;
  /** Return the examples that may be deleted to make room for new ones, the oldest first. */
  dispensable(ledger: Ledger): Entry[];
}
