/** The edits of the ledger for what the visitor does, and for what the page sends. They change it in place. */
import { nearest } from '../../training/levels';
import type { Verdicts } from '../../training/own_examples';
import { FedbusError } from '../errors';
import type { Keepable } from '../worker/messages';
import { stateOf } from './answer_state';
import { type Entry, isUnsettled, keptIn, type Ledger, printOf, type SentUpdate, updatesWith } from './ledger';

/** Settled updates without a kept example are remembered until the ledger has this many. */
const MAX_UPDATES = 400;

/** An update that is about to leave the browser. */
export type Update = Pick<SentUpdate, 'round' | 'place' | 'sha256'>;

/** What an update is computed from: the entries as the ledger had them, and what earlier updates have reported. */
export interface Batch {
  readonly entries: readonly Entry[];
  readonly verdicts: Verdicts;
}

/** Store answers. One for a kept example replaces its label. */
export function addEntries(ledger: Ledger, answers: readonly Omit<Keepable, 'content'>[]): void {
  const entries = new Map(ledger.entries.map((entry) => [entry.id, entry]));
  for (const { id, label, index } of answers) {
    const before = entries.get(id);
    const entry = { id, label, index, since: before?.index === index ? before.since : 0, isRepeated: false };
    renew(ledger, entry);
    // The page may not have heard yet that the operator has dropped the answer.
    entry.isRepeated = updatesWith(ledger, entry).length > 0;
    entries.set(id, entry);
  }
  ledger.entries = [...entries.values()];
}

/** Let an answer be sent again if it is dropped or lost. Call this only for one that the visitor has given again. */
export function renew(ledger: Ledger, entry: Entry): void {
  const { name } = stateOf(ledger, entry);
  if (name !== 'dropped' && name !== 'lost') return;
  entry.since = 1 + Math.max(...updatesWith(ledger, entry).map(({ round }) => round));
}

export const notKept = (): FedbusError =>
  new FedbusError('examples', 'the browser does not keep this example', 'Add it again.');

/** Give a kept example a label, by the name of a class or as a regression's number. Throws FedbusError. */
export function relabel(ledger: Ledger, id: string, label: string | number, classes = ledger.classes): void {
  const entry = ledger.entries.find((kept) => kept.id === id);
  if (entry === undefined) throw notKept();
  if (classes.length === 0) {
    const hint = 'Change the label while the page reaches its run, or delete the example.';
    throw new FedbusError('labels', 'the browser does not know the classes of this run', hint);
  }
  let index = classes.indexOf(label as string);
  // The classes of a regression are named after its levels.
  if (typeof entry.label === 'number') {
    index = Number.isFinite(label) ? nearest(classes.map(Number), label as number) : -1;
  }
  if (index < 0) throw new FedbusError('labels', `the run has no label ${label}`, 'Give one of its classes by name.');
  addEntries(ledger, [{ id, label, index }]);
}

/** Delete one example, or all. */
export function deleteEntries(ledger: Ledger, id?: string): void {
  ledger.entries = ledger.entries.filter((entry) => id !== undefined && entry.id !== id);
  forgetDeleted(ledger);
}

/** Remove the fingerprints of deleted examples: all once the run is over, and until then only the oldest. */
export function forgetDeleted(ledger: Ledger): void {
  const isKept = keptIn(ledger);
  if (ledger.round === null) {
    for (const update of ledger.updates) update.answers = update.answers.filter(isKept);
  }
  const old = new Set(ledger.updates.slice(0, -MAX_UPDATES));
  ledger.updates = ledger.updates.filter(
    (update) => !old.has(update) || isUnsettled(update) || update.answers.some(isKept),
  );
}

/**
 * Return what the server has heard about predictions, for an update of these entries. An update that has not arrived
 * adds nothing, so an answer that is withdrawn or changed before then leaves no trace in the run's figures.
 */
export function verdictsOf({ updates }: Ledger, entries: readonly Entry[], token: string): Verdicts {
  const arrived = updates.filter(({ outcome }) => outcome !== 'sent' && outcome !== 'vanished');
  const heard = new Map(arrived.flatMap(({ answers }) => answers).map(({ example, wasWrong }) => [example, wasWrong]));
  // The server counts the totals of each token from 0.
  const { judged = 0, corrected = 0 } = arrived.filter((update) => update.token === token).at(-1) ?? {};
  return { wasWrong: entries.map((entry) => heard.get(printOf(entry).example) ?? null), judged, corrected };
}

/** Record an update just before it leaves the browser. `predictions` has the model's class for each entry. */
export function noteSent(
  ledger: Ledger,
  update: Update & { readonly token: string },
  { entries, verdicts }: Batch,
  predictions: readonly number[],
): void {
  const answers = entries.map((entry, position) => {
    const isWrongNow = predictions[position] !== entry.index;
    return { ...printOf(entry), wasWrong: verdicts.wasWrong[position] ?? isWrongNow };
  });
  const added = answers.filter((_, position) => verdicts.wasWrong[position] === null);
  const judged = verdicts.judged + added.length;
  const corrected = verdicts.corrected + added.filter(({ wasWrong }) => wasWrong).length;
  ledger.updates.push({ ...update, answers, judged, corrected, outcome: 'sent', isDropped: false });
}

/** Record that the gateway has accepted an update. */
export function noteAccepted({ updates }: Ledger, { place, sha256 }: Update): void {
  const update = updates.filter((sent) => sent.place === place && sent.sha256 === sha256).at(-1);
  // Another tab may have read the round's receipt already.
  if (update?.outcome === 'sent') update.outcome = 'accepted';
}
