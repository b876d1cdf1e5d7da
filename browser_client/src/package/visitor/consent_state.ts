/**
 * Decides whether a visitor's stored consent covers their next answer. `Visitor.add` asks them unless it is `given`.
 *
 * The consent is stored in the ledger (kept.ts), together with the examples. A refusal is not stored, so it leaves the
 * state as it was.
 */
import type { Agreement } from '../offer';
import type { Kept } from './kept';

export type ConsentState =
  /** This browser has never agreed in this run. */
  | 'missing'
  /** The visitor has deleted all their examples, which ends the consent. */
  | 'withdrawn'
  /** The visitor has agreed to other words or other terms than the run has now. */
  | 'outdated'
  /** The visitor has agreed to what they would be asked now. */
  | 'given';

/** Return the state of the stored consent. `needed` is what the run asks of a visitor now. */
export function consentState({ ledger, contents }: Pick<Kept, 'ledger' | 'contents'>, needed: Agreement): ConsentState {
  if (ledger === null) return 'missing';
  if (contents.size === 0) return 'withdrawn';
  if (JSON.stringify(ledger.agreement) !== JSON.stringify(needed)) return 'outdated';
  return 'given';
}
