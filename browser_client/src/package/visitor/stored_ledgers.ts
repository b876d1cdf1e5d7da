/** Finds the ledgers in IndexedDB. Each view of a page with the element runs this, so it is small, and writes nothing. */
import { inStore, resultOf } from '../../objects/database';
import type { Ledger } from './ledger';

export const DATABASE = 'fedbus-visitor';
export const STORE = 'kept';

/** What ledgers of all versions have. The first one has no pseudonyms. */
type AnyLedger = Pick<Ledger, 'runStart'> & {
  readonly entries: readonly unknown[];
  readonly pseudonyms?: readonly string[];
};

/** Return the ledgers that have examples or pseudonyms, by their keys. A browser that refuses storage has none. */
export async function storedLedgers(): Promise<Map<string, AnyLedger>> {
  const found = new Map<string, AnyLedger>();
  try {
    // Opening the database would create it.
    const databases = await indexedDB.databases();
    if (!databases.some(({ name }) => name === DATABASE)) return found;
    await inStore(DATABASE, STORE, async (store) => {
      // The keys of examples are arrays, which sort after all texts.
      for (const key of await resultOf(store.getAllKeys(IDBKeyRange.upperBound([])))) {
        const ledger = await resultOf<AnyLedger>(store.get(key));
        if (ledger.entries.length || ledger.pseudonyms?.length) found.set(key as string, ledger);
      }
    });
  } catch {
    // Such a browser keeps examples only in the open page.
  }
  return found;
}
