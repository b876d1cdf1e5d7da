/** Finds the ledgers in IndexedDB. Each view of a page with the element runs this, so it is small, and writes nothing. */
import { inStore, resultOf } from '../../objects/database';
import type { Ledger } from './ledger';
import type { FirstLedger } from './migration';

export const DATABASE = 'fedbus-visitor';
export const STORE = 'kept';

type AnyLedger = Ledger | FirstLedger;

/**
 * Return the names by which the operator can take this browser's answers out, while an update counts or may count. A
 * dropped one may, because the operator can undo that. Taking out needs class sums without masks.
 */
export function pseudonymsOf(ledger: AnyLedger | null): readonly string[] {
  if (ledger === null || !('version' in ledger)) return [];
  const { facts } = ledger.agreement.offer;
  const mayCount = ledger.updates.some(({ outcome }) => outcome !== 'missed' && outcome !== 'vanished');
  return mayCount && facts?.hasClassSums && facts.masks === null ? ledger.pseudonyms : [];
}

/** Return the ledgers with examples or pseudonyms to show, by their keys. A browser that refuses storage has none. */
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
        if (ledger.entries.length > 0 || pseudonymsOf(ledger).length > 0) found.set(key as string, ledger);
      }
    });
  } catch {
    // Such a browser keeps examples only in the open page.
  }
  return found;
}
