/**
 * Keeps a visitor's examples for one run in IndexedDB, whose transactions take turns across tabs.
 *
 * One record is the ledger. The content of each example has a record of its own, under the key `[key of the ledger,
 * id]`.
 */
import { inStore, isLaterDatabase, resultOf } from '../../objects/database';
import { FedbusError } from '../errors';
import type { Keepable } from '../worker/messages';
import { laterFormat } from './later_data';
import type { Ledger } from './ledger';
import { type FirstLedger, migrated } from './migration';
import { DATABASE, STORE } from './stored_ledgers';

/** Takes the stored ledger, and returns the one to store. Null stands for no ledger. */
export type LedgerChange = (ledger: Ledger | null) => Ledger | null;
type Contents = Map<string, Keepable['content']>;

interface Outcome {
  readonly ledger: Ledger | null;
  readonly contents: Contents;
  readonly isChanged: boolean;
}

export const storageError = (cause: unknown): FedbusError =>
  isLaterDatabase(cause)
    ? laterFormat()
    : new FedbusError('storage', `the browser cannot store data (${cause})`, 'Allow it, or free some space.');

/** This tab's copy of what is stored, as of its latest `change`. */
export class Kept {
  ledger: Ledger | null = null;
  /** The examples by their id. They have records of their own, because the ledger changes in every round. */
  contents: Contents = new Map();
  /** False until the database has opened once. Without storage, the examples last until the page closes. */
  hasStorage = false;
  readonly #otherTabs: BroadcastChannel | undefined;

  constructor(
    readonly key: string,
    private readonly runStart: string,
  ) {
    try {
      this.#otherTabs = new BroadcastChannel(key);
    } catch {
      // A browser that refuses storage may refuse channels too. Its tabs then share nothing.
    }
  }

  /** Call `listener` after each change by another tab. */
  watch(listener: () => void, signal: AbortSignal): void {
    this.#otherTabs?.addEventListener('message', listener, { signal });
  }

  /**
   * Read what other tabs have stored, and store the ledger that `edit` returns. `added` are its new examples. Throws
   * FedbusError.
   */
  async change(edit: LedgerChange, added: readonly Keepable[] = []): Promise<void> {
    const inMemory = new Map(this.contents);
    for (const { id, content } of added) inMemory.set(id, content);
    let outcome: Outcome;
    try {
      outcome = await inStore(DATABASE, STORE, (store) => {
        this.hasStorage = true;
        return this.#apply(edit, inMemory, store);
      });
    } catch (error) {
      // Fall back to memory only if storage has never worked. Any other failure, such as a full disk, is reported.
      if (this.hasStorage || isLaterDatabase(error)) throw error instanceof FedbusError ? error : storageError(error);
      outcome = await this.#apply(edit, inMemory);
    }
    this.ledger = outcome.ledger;
    this.contents = outcome.contents;
    if (outcome.isChanged) this.#otherTabs?.postMessage(null);
  }

  /** Edit the ledger in the transaction of `store`, or without a store only in memory. */
  async #apply(edit: LedgerChange, inMemory: Contents, store?: IDBObjectStore): Promise<Outcome> {
    // Without a store, a copy keeps an edit that throws from changing anything.
    const stored = store
      ? await resultOf<Ledger | FirstLedger | undefined>(store.get(this.key))
      : structuredClone(this.ledger);
    const before = stored && migrated(stored);
    // A page that was opened during an earlier run must not delete the examples of the present one.
    if (before && before.runStart > this.runStart) {
      const hasAnswers = edit(null) !== null;
      if (hasAnswers) throw new FedbusError('no_run', 'a later run has replaced this one', 'Reload the page.');
      return { ledger: null, contents: new Map(), isChanged: false };
    }

    // `edit` may change the ledger in place, so these two are taken first.
    const idsBefore = new Set(before?.entries.map(({ id }) => id));
    const jsonBefore = JSON.stringify(stored ?? null);
    const isOfThisRun = before?.runStart === this.runStart;
    const ledger = edit(isOfThisRun ? before : null);
    const isChanged = JSON.stringify(ledger) !== jsonBefore;

    const contents: Contents = new Map();
    for (const { id } of ledger?.entries ?? []) {
      // An example that is not in memory was stored by another tab, or on an earlier visit.
      const content = inMemory.get(id) ?? (await resultOf(store!.get([this.key, id])));
      contents.set(id, content);
      if (!idsBefore.has(id)) store?.put(content, [this.key, id]);
    }
    for (const id of idsBefore) {
      if (!contents.has(id)) store?.delete([this.key, id]);
    }
    if (ledger) store?.put(ledger, this.key);
    else store?.delete(this.key);
    return { ledger, contents, isChanged };
  }
}
