/**
 * Declares the ledger: the examples that a browser keeps for a run, and the updates that it has sent.
 *
 * It holds only facts. The state of an answer follows from them (answer_state.ts), so no two fields can disagree.
 */
import type { Agreement } from '../offer';
import type { Keepable } from '../worker/messages';
import type { LEDGER_VERSION } from './stored_ledgers';

/** A kept example with its present label. `id` is the digest of its content, and `index` the number of its class. */
export interface Entry extends Omit<Keepable, 'content'> {
  /** The visitor has given the answer again, after it was dropped or lost in rounds before this one. Otherwise 0. */
  since: number;
  /** True if the visitor has given the answer again, and no review has shown yet whether it was dropped before. */
  isRepeated: boolean;
}

/** An example with its class. */
export type Answer = Pick<Entry, 'id' | 'index'>;

/**
 * The fingerprint of an answer. It outlasts the example, so that an answer which is deleted and given again counts
 * once. Neither example nor label can be read from it, but it can confirm a guess of the example.
 */
export interface Print {
  readonly example: number;
  readonly label: number;
}

/** Running totals: the examples that a model has predicted, and how many of them it got wrong. */
export interface Totals {
  readonly judged: number;
  readonly corrected: number;
}

/** An update that may have left the browser, with the totals that it reports. */
export interface SentUpdate extends Totals {
  readonly round: number;
  /** The receipt lists the update's digest under this name. */
  readonly place: string;
  readonly sha256: string;
  /** The page's public token. With another one, a browser is another visitor. Null until a page supplies it. */
  token: string | null;
  /** `wasWrong` is the first verdict on the example that has reached the server. */
  answers: readonly (Print & { readonly wasWrong: boolean })[];
  /**
   * An update is `sent`, and `accepted` once the gateway confirms that. Its round's receipt then settles it as
   * `counted`. Otherwise an accepted one has `missed` the model, and an unconfirmed one has `vanished`.
   */
  outcome: 'sent' | 'accepted' | 'counted' | 'missed' | 'vanished';
  /** Whether the operator has dropped its round or its visitor. They can undo that. */
  isDropped: boolean;
}

/**
 * All that a browser stores about its visitor. It stays when the examples are deleted. Otherwise the visitor would get
 * a new name, and with it a second task in the same round.
 */
export interface Ledger {
  /** migration.ts converts the earlier forms. */
  readonly version: typeof LEDGER_VERSION;
  /** The time at which the run started. It keeps a later run with the same name from getting the examples. */
  readonly runStart: string;
  /** The client's name at the gateway. */
  readonly name: string;
  /** What the visitor has consented to. */
  agreement: Agreement;
  /** The only tab that trains: the one that the visitor has used last. */
  tab: string;
  /** The run's classes, with which a label can be changed without a server. Empty if unknown, or too many. */
  classes: readonly string[];
  /** The round that was open at the last review, or null if the run was over. */
  round: number | null;
  /** The names under which the operator sees this browser's updates. */
  pseudonyms: readonly string[];
  /** Both lists have the oldest first. */
  entries: Entry[];
  updates: SentUpdate[];
}

/** Changes the ledger in place. */
export type Edit = (ledger: Ledger) => void;

/** Hexadecimal digits of an example's digest in each half of a fingerprint. */
const DIGITS = 8;

export function printOf({ id, index }: Answer): Print {
  const half = (start: number): number => parseInt(id.slice(start, start + DIGITS), 16);
  return { example: half(0), label: half(DIGITS) ^ index };
}

/** Return the classes with which an example was sent, the earliest first. */
export function sentClasses({ updates }: Ledger, id: string): number[] {
  const { example, label } = printOf({ id, index: 0 });
  const prints = updates.flatMap(({ answers }) => answers.filter((print) => print.example === example));
  return [...new Set(prints.map((print) => print.label ^ label))];
}

export const contains = ({ answers }: SentUpdate, print: Print): boolean =>
  answers.some(({ example, label }) => example === print.example && label === print.label);

export function updatesWith({ updates }: Ledger, answer: Answer): SentUpdate[] {
  const print = printOf(answer);
  return updates.filter((update) => contains(update, print));
}

export const isUnsettled = ({ outcome }: SentUpdate): boolean => outcome === 'sent' || outcome === 'accepted';

/** Return a function that tells whether the browser still keeps the example of a fingerprint, with any label. */
export function keptIn({ entries }: Ledger): (print: Print) => boolean {
  const examples = new Set(entries.map((entry) => printOf(entry).example));
  return ({ example }) => examples.has(example);
}

/** Return the entries of those answers that are still kept, with the same label. */
export const entriesOf = ({ entries }: Ledger, answers: readonly Answer[]): Entry[] =>
  entries.filter((entry) => answers.some(({ id, index }) => id === entry.id && index === entry.index));
