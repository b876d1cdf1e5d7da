/** Refuses the examples that a later version has stored. The visitor can still delete them, but only all at once. */
import { inStore, resultOf } from '../../objects/database';
import { FedbusError } from '../errors';
import { DATABASE, isLater, STORE, storedLedgers } from './stored_ledgers';

export const laterFormat = (): FedbusError =>
  new FedbusError(
    'later_format',
    'a later version of fedbus-client has stored data in this browser, which this one cannot read',
    'Reload the page, or upgrade the package. `forget()` deletes the examples.',
  );

/** Delete each later ledger with its examples, or a later database as a whole. */
export async function forgetLater(): Promise<void> {
  for (const [key, ledger] of await storedLedgers()) {
    if (key === DATABASE) {
      await resultOf(indexedDB.deleteDatabase(DATABASE));
    } else if (isLater(ledger)) {
      await inStore(DATABASE, STORE, async (store) => {
        store.delete(key);
        // An array sorts after every id.
        store.delete(IDBKeyRange.bound([key], [key, []]));
      });
    }
  }
}
