/** Lists, changes and deletes the examples that this browser keeps for any run. That needs no server and no token. */
import type { KeptExample } from '../api';
import { Kept } from './kept';
import { forgetLater } from './later_data';
import type { Edit } from './ledger';
import { deleteEntries, notKept, relabel } from './ledger_edits';
import { examplesOf, pseudonymsOf } from './status';
import { isLater, storedLedgers } from './stored_ledgers';

/** What the browser keeps for one run. */
export class Shelf {
  readonly #kept: Kept;

  /** `key` is the gateway's URL and the run's name. */
  constructor(
    readonly key: string,
    runStart: string,
  ) {
    this.#kept = new Kept(key, runStart);
  }

  get examples(): readonly KeptExample[] {
    return examplesOf(this.#kept);
  }

  get classes(): readonly string[] {
    return this.#kept.ledger?.classes ?? [];
  }

  get pseudonyms(): readonly string[] {
    return pseudonymsOf(this.#kept.ledger);
  }

  /** Call `listener` once this object has read a change that another one has made, in any tab. */
  watch(listener: () => void, signal: AbortSignal): void {
    this.#kept.watch(() => void this.edit().then(listener), signal);
  }

  /** Delete one example, or all. */
  forget(id?: string): Promise<void> {
    return this.edit((ledger) => deleteEntries(ledger, id));
  }

  relabel(id: string, label: string | number): Promise<void> {
    return this.edit((ledger) => relabel(ledger, id, label));
  }

  /** Read the ledger again, and edit it if there is one. Throws FedbusError. */
  edit(edit?: Edit): Promise<void> {
    return this.#kept.change((ledger) => {
      if (ledger !== null) edit?.(ledger);
      return ledger;
    });
  }
}

/** Return a shelf for each run of which the browser keeps examples or pseudonyms that this version can read. */
export async function shelves(): Promise<Shelf[]> {
  const readable = [...(await storedLedgers())].filter(([, ledger]) => !isLater(ledger));
  const found = readable.map(([key, { runStart }]) => new Shelf(key, runStart!));
  await Promise.all(found.map((shelf) => shelf.edit()));
  return found;
}

/** Delete one example, or all, whichever run has them. */
export async function forgetStored(id?: string): Promise<void> {
  if (id === undefined) await forgetLater();
  for (const shelf of await shelves()) await shelf.forget(id);
}

/** Change the label of an example in the run that has it. Throws FedbusError. */
export async function relabelStored(id: string, label: string | number): Promise<void> {
  const shelf = (await shelves()).find(({ examples }) => examples.some((example) => example.id === id));
  if (shelf === undefined) throw notKept();
  await shelf.relabel(id, label);
}
