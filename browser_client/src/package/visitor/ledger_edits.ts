/**
 * Edits the ledger, the browser's stored record of a visitor's examples (kept.ts), in the ways that every kind of run
 * needs. `Visitor` calls these functions within a transaction, and they change the ledger in place.
 */
import type { Keepable } from '../worker/messages';
import { type Entry, isSameAnswer, type Ledger } from './kept';

/** Add examples. One that the ledger has counts anew only with another label. */
export function addEntries(ledger: Ledger, examples: readonly Keepable[]): void {
  const entries = new Map(ledger.entries.map((entry) => [entry.id, entry]));
  for (const { id, label, index } of examples) {
    const before = entries.get(id);
    if (before?.index === index) continue;
    entries.set(id, { wasWrong: null, ...before, id, label, index, rounds: [], countedIn: null });
  }
  ledger.entries = [...entries.values()];
}

/** Delete examples without a trace. An id is a digest, with which a guess of the example could be confirmed. */
export function deleteEntries(ledger: Ledger, deleted: readonly Entry[]): void {
  const ids = new Set(deleted.map(({ id }) => id));
  ledger.entries = ledger.entries.filter(({ id }) => !ids.has(id));
  for (const update of ledger.unsettled ?? []) update.answers = update.answers.filter(({ id }) => !ids.has(id));
}

/** Note that examples are sent in a round. Only the first prediction for each one counts as right or wrong. */
export function noteUse(ledger: Ledger, batch: readonly Entry[], round: number, predictions: readonly number[]): void {
  for (const [index, sent] of batch.entries()) {
    const entry = ledger.entries.find((kept) => isSameAnswer(kept, sent))!;
    if (!entry.rounds.includes(round)) entry.rounds = [...entry.rounds, round];
    if (entry.wasWrong !== null) continue;
    entry.wasWrong = predictions[index] !== entry.index;
    ledger.judged += 1;
    if (entry.wasWrong) ledger.corrected += 1;
  }
}
