/** Finds the ledgers in IndexedDB. Each view of a page with the element runs this, so it is small, and writes nothing. */
import { inStore, isLaterDatabase, resultOf } from '../../objects/database';

export const DATABASE = 'fedbus-visitor';
export const STORE = 'kept';

/** Increase it with each change that an earlier page would misread, and convert the earlier form in migration.ts. */
export const LEDGER_VERSION = 2;

/** A ledger of any version. */
interface AnyLedger {
  readonly version?: number;
  readonly runStart?: string;
  readonly entries?: readonly unknown[];
  readonly pseudonyms?: readonly string[];
}

export const isLater = (ledger: AnyLedger): boolean => ledger.version! > LEDGER_VERSION;

/**
 * Return the ledgers that may have examples or pseudonyms, by their keys. A browser that refuses storage has none. A
 * later database counts as one later ledger, with the key `DATABASE`.
 */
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
        if (isLater(ledger) || ledger.entries?.length || ledger.pseudonyms?.length) found.set(key as string, ledger);
      }
    });
  } catch (error) {
    // After any other error, the browser keeps examples only in the open page.
    if (isLaterDatabase(error)) found.set(DATABASE, { version: Infinity });
  }
  return found;
}
