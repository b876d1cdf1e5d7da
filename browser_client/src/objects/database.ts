/** Promises for the requests and transactions of IndexedDB. */

/** Wait for the next result of a request. A cursor's request has one for each record. */
export function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error ?? new Error('the browser gives no reason'));
  });
}

/** Wait until a transaction is committed. */
export function completion(transaction: IDBTransaction): Promise<void> {
  return new Promise((resolve, reject) => {
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error ?? new Error('the browser gives no reason'));
  });
}

/** Return whether a database did not open because a later version of the page has given it a higher number. */
export const isLaterDatabase = (error: unknown): boolean => (error as Error | null)?.name === 'VersionError';

/** Run `work` in one transaction of a database with one store. Resolve once the changes are on the disk. */
export async function inStore<T>(name: string, store: string, work: (store: IDBObjectStore) => Promise<T>): Promise<T> {
  const request = indexedDB.open(name, 1);
  request.onupgradeneeded = () => request.result.createObjectStore(store);
  const database = await resultOf(request);
  try {
    const change = database.transaction(store, 'readwrite', { durability: 'strict' });
    const [result] = await Promise.all([work(change.objectStore(store)), completion(change)]);
    return result;
  } finally {
    database.close();
  }
}
