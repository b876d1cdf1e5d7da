/**
 * Keeps a visitor's examples for one run in IndexedDB, whose transactions take turns across tabs.
 *
 * One record is the ledger. The content of each example has a record of its own, under the key `[key of the ledger,
 * id]`.
 */
import { inStore, resultOf } from '../../objects/database';
import type { Agreement } from '../offer';
import type { Keepable } from '../worker/messages';

const DATABASE = 'fedbus-visitor';
const STORE = 'kept';

/** What the ledger notes about one example. `id` is the digest of its content, and `index` the number of its class. */
export interface Entry extends Omit<Keepable, 'content'> {
  /** The rounds for which an update with this example was sent, even if the gateway never acknowledged it. */
  rounds: readonly number[];
  /** The first round that has accepted such an update. */
  countedIn: number | null;
  /** Whether the first model that predicted the example was wrong. Null until a model has predicted it. */
  wasWrong: boolean | null;
  /**
   * Replaces `countedIn` in a run with class sums. It maps a class index to the round whose model has counted the
   * example with that class. There can be several, because the visitor can change the label.
   */
  inModel?: Readonly<Record<number, number>>;
}

/** An example with its class. */
export type Answer = Pick<Entry, 'id' | 'index'>;

/**
 * An update that may have left the browser, and of which it is not known yet whether it counts. Only runs with class
 * sums need this, as count_once.ts explains.
 */
export interface Unsettled {
  readonly round: number;
  /** The receipt lists the update's digest under this name. */
  readonly place: string;
  readonly sha256: string;
  /** The page's public token at that time. With another token, the gateway takes this browser for another visitor. */
  readonly token: string;
  answers: readonly Answer[];
  /** Whether the gateway has confirmed the upload. The update may still not count. */
  isAccepted: boolean;
}

/**
 * All that a browser stores about its visitor. It stays when the examples are deleted. Otherwise the visitor would get
 * a new name, and with it a second task in the same round.
 */
export interface Ledger {
  /** The time at which the run started. It keeps a later run with the same name from getting the examples. */
  readonly runStart: string;
  /** The client's name at the gateway. */
  readonly name: string;
  /** What the visitor has consented to. */
  agreement: Agreement;
  /** The only tab that trains: the one that the visitor has used last. */
  tab: string;
  entries: Entry[];
  /** The number of examples that a model has predicted, and how many of them it got wrong. */
  judged: number;
  corrected: number;
  /** The oldest first. */
  unsettled?: Unsettled[];
}

export const isSameAnswer = (first: Answer, second: Answer): boolean =>
  first.id === second.id && first.index === second.index;

/** Return the entries of those answers that are still kept, with the same label. */
export const entriesOf = ({ entries }: Ledger, answers: readonly Answer[]): Entry[] =>
  entries.filter((entry) => answers.some((answer) => isSameAnswer(answer, entry)));

/** Takes the stored ledger, and returns the one to store. Null stands for no ledger. */
type LedgerChange = (ledger: Ledger | null) => Ledger | null;
type Contents = Map<string, Keepable['content']>;

interface Outcome {
  readonly ledger: Ledger | null;
  readonly contents: Contents;
  readonly isChanged: boolean;
}

/** This tab's copy of what is stored, as of its latest `change`. */
export class Kept {
  ledger: Ledger | null = null;
  /** The examples by their id. They have records of their own, because the ledger changes in every round. */
  contents: Contents = new Map();
  /** False until the database has opened once. Without storage, the examples last until the page closes. */
  hasStorage = false;
  readonly #otherTabs: BroadcastChannel | undefined;

  constructor(
    private readonly key: string,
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

  /** Read what other tabs have stored, and store the ledger that `edit` returns. `added` are its new examples. */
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
      if (this.hasStorage) throw error;
      outcome = await this.#apply(edit, inMemory);
    }
    this.ledger = outcome.ledger;
    this.contents = outcome.contents;
    if (outcome.isChanged) this.#otherTabs?.postMessage(null);
  }

  /** Edit the ledger in the transaction of `store`, or without a store only in memory. */
  async #apply(edit: LedgerChange, inMemory: Contents, store?: IDBObjectStore): Promise<Outcome> {
    const before = store ? await resultOf<Ledger | undefined>(store.get(this.key)) : this.ledger;
    // A page that was opened during an earlier run must not delete the examples of the present one.
    if (before && before.runStart > this.runStart) return { ledger: null, contents: new Map(), isChanged: false };

    // `edit` may change the ledger in place, so these two are taken first.
    const idsBefore = new Set(before?.entries.map(({ id }) => id));
    const jsonBefore = JSON.stringify(before ?? null);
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
