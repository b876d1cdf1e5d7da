/** Keeps a visitor's examples for one run in IndexedDB, whose transactions take turns across tabs. */
import { inStore, resultOf } from '../../objects/database';
import type { Agreement } from '../offer';
import type { Keepable } from '../worker/messages';

const DATABASE = 'fedbus-visitor';

export interface Entry extends Omit<Keepable, 'content'> {
  /** The rounds for which an update with this example was sent. The gateway's acknowledgement can get lost. */
  rounds: readonly number[];
  /** The first round that has accepted such an update. */
  countedIn: number | null;
  /** Whether the first model that predicted the example was wrong. */
  wasWrong: boolean | null;
  /** Only with class sums, in place of `countedIn`: for each class, the round whose model has counted this answer. */
  inModel?: Readonly<Record<number, number>>;
}

/** An example with its class. */
export type Answer = Pick<Entry, 'id' | 'index'>;

/** An update with class sums that may have left the browser, and whose round has no receipt yet. */
export interface Unsettled {
  readonly round: number;
  readonly place: string;
  readonly sha256: string;
  /** The page's public token, on which the visitor's alias depends. */
  readonly token: string;
  answers: readonly Answer[];
  isAccepted: boolean;
}

/** All that a browser knows about its visitor. It outlasts the examples, or deleting them would earn another place. */
export interface Ledger {
  /** A later run with the same name has another start, and must not get the examples. */
  readonly runStart: string;
  /** The client's name at the gateway. */
  readonly name: string;
  agreement: Agreement;
  /** The only tab that trains: the one that the visitor has used last. */
  tab: string;
  entries: Entry[];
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

export class Kept {
  ledger: Ledger | null = null;
  /** The examples by their id. They have records of their own, because the ledger changes in every round. */
  contents = new Map<string, Keepable['content']>();
  /** False while the browser refuses storage. The examples then last until the page closes. */
  #hasStorage = false;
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
  async change(edit: (ledger: Ledger | null) => Ledger | null, added: readonly Keepable[] = []): Promise<void> {
    const known = new Map([...this.contents, ...added.map(({ id, content }) => [id, content] as const)]);
    let isChanged = false;
    const apply = async (store?: IDBObjectStore): Promise<Pick<Kept, 'ledger' | 'contents'>> => {
      const before = store ? await resultOf<Ledger | undefined>(store.get(this.key)) : this.ledger;
      // A page that was opened during an earlier run must not delete the examples of the present one.
      if (before && before.runStart > this.runStart) return { ledger: null, contents: new Map() };
      const stored = new Set(before?.entries.map(({ id }) => id));
      const asText = JSON.stringify(before ?? null);
      const ledger = edit(before?.runStart === this.runStart ? before : null);
      isChanged = JSON.stringify(ledger) !== asText;
      const contents: Kept['contents'] = new Map();
      for (const { id } of ledger?.entries ?? []) {
        contents.set(id, known.get(id) ?? (await resultOf(store!.get([this.key, id]))));
        if (!stored.delete(id)) store?.put(contents.get(id), [this.key, id]);
      }
      for (const id of stored) store?.delete([this.key, id]);
      if (ledger) store?.put(ledger, this.key);
      else store?.delete(this.key);
      return { ledger, contents };
    };
    const result = inStore(DATABASE, 'kept', (store) => ((this.#hasStorage = true), apply(store)));
    Object.assign(this, await result.catch((error) => (this.#hasStorage ? Promise.reject(error) : apply())));
    if (isChanged) this.#otherTabs?.postMessage(null);
  }
}
