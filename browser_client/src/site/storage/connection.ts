/** Opens a site's database, and runs its transactions. Only the tab that has opened it last can change it. */
import { completion, resultOf } from '../../objects/database';
import { StorageError, storageErrorOf } from './errors';

/** The database's version. IndexedDB refuses to open one with a higher number. */
const FORMAT = 1;
/** The stores, each with the path of its key. Without one, the key is given beside the value. */
const STORES = {
  facts: null,
  files: ['name', 'content'],
  contents: null,
  thumbnails: null,
  sketches: null,
  features: null,
  sides: null,
  corrections: 'photo',
  runs: null,
  sent: null,
};
const SECRET_BYTES = 32;

export type StoreName = keyof typeof STORES;
export type Stores = (name: StoreName) => IDBObjectStore;

/** What a worker needs to use the record of its tab. `postMessage` can send it. */
export interface RecordHandle {
  readonly database: string;
  readonly holder: string;
}

export class Connection {
  /** Resolves with the reason once nothing can be read or written any more. */
  readonly ended: Promise<StorageError>;
  #reason: StorageError | null = null;
  #onEnd!: (reason: StorageError) => void;

  private constructor(
    private readonly database: IDBDatabase,
    readonly handle: RecordHandle,
    readonly isNew: boolean,
  ) {
    this.ended = new Promise((resolve) => (this.#onEnd = resolve));
    // The browser closes the database if somebody clears the site data.
    database.onclose = () => this.end(new StorageError('cleared'));
    database.onversionchange = ({ newVersion }) =>
      this.end(new StorageError(newVersion === null ? 'cleared' : 'later'));
  }

  /** Open or create the database, and become its holder. */
  static async hold(name: string): Promise<Connection> {
    let isNew = false;
    const database = await opened(name, (request) => {
      isNew = true;
      create(request);
    });
    const holder = await newHolder(database).catch((error: unknown) => {
      database.close();
      throw storageErrorOf(error);
    });
    return new Connection(database, { database: name, holder }, isNew);
  }

  /** Open the database on behalf of its holder. */
  static async join(handle: RecordHandle): Promise<Connection> {
    let isGone = false;
    const refuse = (request: IDBOpenDBRequest): void => {
      isGone = true;
      request.transaction!.abort();
    };
    const database = await opened(handle.database, refuse).catch((error: unknown) => {
      throw isGone ? new StorageError('cleared') : error;
    });
    return new Connection(database, handle, false);
  }

  read<T>(names: readonly StoreName[], work: (stores: Stores) => Promise<T>): Promise<T> {
    return this.#run(names, 'readonly', 'default', work);
  }

  /** Make all changes or none. With `strict`, they are on the disk when this resolves. */
  write<T>(
    names: readonly StoreName[],
    work: (stores: Stores) => Promise<T>,
    durability: IDBTransactionDurability = 'strict',
  ): Promise<T> {
    return this.#run([...names, 'facts'], 'readwrite', durability, async (stores) => {
      // A suspended tab may go on for a moment before it hears that it has lost the lock.
      const holder: unknown = await resultOf(stores('facts').get('holder'));
      if (holder !== this.handle.holder) throw this.end(new StorageError(holder === undefined ? 'cleared' : 'taken'));
      return work(stores);
    });
  }

  /** Let the transactions that have begun finish, and refuse later ones. Return the first reason that was given. */
  end(reason: StorageError): StorageError {
    this.#reason ??= reason;
    this.database.close();
    this.#onEnd(this.#reason);
    return this.#reason;
  }

  async #run<T>(
    names: readonly StoreName[],
    mode: IDBTransactionMode,
    durability: IDBTransactionDurability,
    work: (stores: Stores) => Promise<T>,
  ): Promise<T> {
    if (this.#reason !== null) throw this.#reason;
    let transaction: IDBTransaction | undefined;
    try {
      transaction = this.database.transaction(names, mode, { durability });
      const [result] = await Promise.all([work((name) => transaction!.objectStore(name)), completion(transaction)]);
      return result;
    } catch (error) {
      // After an abort, the requests only say that they were aborted. The transaction knows why.
      const cause = transaction?.error ?? error;
      if (transaction !== undefined) abort(transaction);
      throw this.#reason ?? storageErrorOf(cause);
    }
  }
}

async function opened(name: string, onMissing: (request: IDBOpenDBRequest) => void): Promise<IDBDatabase> {
  try {
    const request = indexedDB.open(name, FORMAT);
    request.onupgradeneeded = () => onMissing(request);
    return await resultOf(request);
  } catch (error) {
    throw storageErrorOf(error);
  }
}

/** If the storage is full, the tab takes the name of the last holder, so that the site still opens. */
async function newHolder(database: IDBDatabase): Promise<string> {
  const facts = database.transaction('facts', 'readwrite').objectStore('facts');
  const holder = crypto.randomUUID();
  const last = facts.get('holder');
  facts.put(holder, 'holder');
  try {
    await completion(facts.transaction);
    return holder;
  } catch (error) {
    if (storageErrorOf(error).code === 'full' && last.result !== undefined) return last.result;
    throw error;
  }
}

function create({ result, transaction }: IDBOpenDBRequest): void {
  for (const [name, keyPath] of Object.entries(STORES)) result.createObjectStore(name, { keyPath });
  transaction!.objectStore('facts').put(crypto.getRandomValues(new Uint8Array(SECRET_BYTES)), 'secret');
}

function abort(transaction: IDBTransaction): void {
  try {
    transaction.abort();
  } catch {
    // It has ended already.
  }
}

/** Return the keys of the form `[first, …]`. An array sorts after every text and number. */
export const keysUnder = (first: string): IDBKeyRange => IDBKeyRange.bound([first], [first, []]);

/** Return a store as a map. Its keys must be texts. */
export async function mapOf<T>(store: IDBObjectStore): Promise<Map<string, T>> {
  const [keys, values] = await Promise.all([resultOf(store.getAllKeys()), resultOf<T[]>(store.getAll())]);
  return new Map(keys.map((key, index) => [key as string, values[index]!]));
}

/** Return bytes that own their buffer. IndexedDB would store the whole buffer of a view. */
export function compact<T extends Uint8Array | Float32Array>(values: T): T {
  return values.byteLength === values.buffer.byteLength ? values : (values.slice() as T);
}
