/** The edits of the ledger that every kind of run needs. They change it in place, within a transaction. */
import type { Keepable } from '../worker/messages';
import { type Entry, isSameAnswer, type Ledger } from './kept';

/**
 * Add examples, and skip those that the ledger has with the same label. An example with a new label counts as not sent
 * yet. It keeps `wasWrong`, so that `noteUse` does not count it twice.
 */
export function addEntries(ledger: Ledger, examples: readonly Keepable[]): void {
  const entries = new Map(ledger.entries.map((entry) => [entry.id, entry]));
  for (const { id, label, index } of examples) {
    const before = entries.get(id);
    if (before?.index === index) continue;
    entries.set(id, { wasWrong: null, ...before, id, label, index, rounds: [], countedIn: null });
  }
  ledger.entries = [...entries.values()];
}

/**
 * Delete examples, also from the records of sent updates whose outcome is still unknown (`unsettled`). No id may
 * remain, because anybody who reads the storage could confirm a guess of the example with that digest.
 */
export function deleteEntries(ledger: Ledger, deleted: readonly Entry[]): void {
  const ids = new Set(deleted.map(({ id }) => id));
  ledger.entries = ledger.entries.filter(({ id }) => !ids.has(id));
  for (const update of ledger.unsettled ?? []) update.answers = update.answers.filter(({ id }) => !ids.has(id));
}

/**
 * Note that examples are sent in a round. `predictions` has the model's class for each one in `batch`. Only the first
 * prediction for an example counts: the ledger's `judged` is the number of those, and `corrected` that of wrong ones.
 */
export function noteUse(ledger: Ledger, batch: readonly Entry[], round: number, predictions: readonly number[]): void {
  for (const [position, sent] of batch.entries()) {
    const entry = ledger.entries.find((kept) => isSameAnswer(kept, sent))!;
    if (!entry.rounds.includes(round)) entry.rounds = [...entry.rounds, round];
    if (entry.wasWrong !== null) continue;
    entry.wasWrong = predictions[position] !== entry.index;
    ledger.judged += 1;
    if (entry.wasWrong) ledger.corrected += 1;
  }
}
