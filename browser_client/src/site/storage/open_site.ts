/** Opens a site's storage for one tab at a time, and deletes it. */
import { deleteObjectCache } from '../../objects/cache';
import { resultOf } from '../../objects/database';
import { Connection } from './connection';
import { StorageError, storageErrorOf } from './errors';
import { SiteItems, storageNameOf, unsavedLabels } from './items';
import { forgetNewToken } from './login';
import { SiteRecord } from './record';

/** Milliseconds to wait for the lock. After a reload, the earlier page may still hold it for a moment. */
const LOCK_WAIT_MS = 700;
/** An item that is set once the database exists. */
const HAS_RECORD = 'stored';

export interface OpenSite {
  /** When `record.ended` resolves, the tab must stop all work. Its lock is then free. */
  readonly record: SiteRecord;
  /** Whether the browser has deleted an earlier database. If it has deleted the items too, nothing shows that. */
  readonly wasCleared: boolean;
}

/** Return null if another tab holds the site, unless `takeOver` is set. Throws StorageError. */
export async function openSite(site: string, { takeOver = false } = {}): Promise<OpenSite | null> {
  const name = storageNameOf(site);
  const lock = await acquire(name, takeOver);
  if (lock === null) return null;
  const connection = await Connection.hold(name).catch((error: unknown) => {
    lock.release();
    throw error;
  });
  void lock.lost.then(() => connection.end(new StorageError('taken')));
  void connection.ended.then(lock.release);

  const items = new SiteItems(site);
  const wasCleared = connection.isNew && items.getItem(HAS_RECORD) !== null;
  items.trySetItem(HAS_RECORD, '1');
  const record = new SiteRecord(connection);
  // If this fails, the labels stay among the items, and the labelling tries again.
  await storeUnsaved(site, record).catch(() => undefined);
  return { record, wasCleared };
}

/** Store the labels that an earlier tab could not, so that they count even if the owner labels nothing more. */
async function storeUnsaved(site: string, record: SiteRecord): Promise<void> {
  const photos = (await record.files()).map(({ photo }) => photo);
  const unsaved = unsavedLabels(site, photos);
  const corrections = unsaved.all;
  if (corrections.length === 0) return;
  await record.correct(corrections);
  for (const correction of corrections) unsaved.forget(correction);
}

/**
 * Ask the browser not to delete the storage when space runs low, and return whether it agrees. Firefox asks the owner,
 * so call this when they choose photos, and do not wait for it.
 */
export async function askToPersist(): Promise<boolean> {
  return (await navigator.storage?.persist?.().catch(() => false)) ?? false;
}

/**
 * Delete the site's database, unsaved labels and token, and the cache of models. Other sites keep all but that cache.
 * Stop all work first. `record` is null if the site could not be opened, as with a later format.
 */
export async function deleteAll(site: string, record: SiteRecord | null): Promise<void> {
  record?.close();
  try {
    await resultOf(indexedDB.deleteDatabase(storageNameOf(site)));
    await deleteObjectCache();
    new SiteItems(site).clear();
    forgetNewToken(site);
  } catch (error) {
    throw storageErrorOf(error);
  }
}

interface HeldLock {
  /** Resolves if another tab takes the lock. */
  readonly lost: Promise<void>;
  readonly release: () => void;
}

function acquire(name: string, takeOver: boolean): Promise<HeldLock | null> {
  if (!isSecureContext) throw new StorageError('insecure');
  // The other tab may be suspended, so it is not asked. Its labels are in the database or among the items.
  const options = takeOver ? { steal: true } : { signal: AbortSignal.timeout(LOCK_WAIT_MS) };
  return new Promise((resolve, reject) => {
    let onLost = (): void => {};
    const lost = new Promise<void>((resolveLost) => (onLost = resolveLost));
    const hold = (): Promise<void> => new Promise((release) => resolve({ lost, release }));
    navigator.locks.request(name, options, hold).catch((error: Error) => {
      if (error.name === 'AbortError') onLost();
      if (['AbortError', 'TimeoutError'].includes(error.name)) resolve(null);
      else reject(storageErrorOf(error));
    });
  });
}
