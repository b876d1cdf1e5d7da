/** What a site in a browser knows about its photos. `fedbus/sites/photos/record.py` is that of other sites. */
import { resultOf } from '../../objects/database';
import type { NewCorrection } from '../../schemas/generated/review';
import { compact, Connection, keysUnder, mapOf, type RecordHandle, type StoreName } from './connection';
import { StorageError } from './errors';
import { RunRecord } from './run_record';

export type Bytes = Uint8Array<ArrayBuffer>;

/** A chosen file. `name` is its path, `stamp` has its size and time, and `content` is a digest of its bytes. */
export interface SeenFile {
  readonly name: string;
  readonly stamp: string;
  readonly content: string;
}

export interface StoredFile extends SeenFile {
  readonly photo: string;
}

/** The results for one file. Those that the record has already may be left out. */
export interface Passed {
  readonly file: SeenFile;
  readonly photo: string;
  /** A JPEG. */
  readonly thumbnail?: Uint8Array | undefined;
  readonly sketch?: Uint8Array | undefined;
  readonly features?: Float32Array | undefined;
}

/** The side of a photo, whether it got this without a label, and the name that its file had last. */
export interface Side {
  readonly is_held_out: boolean;
  readonly was_loose: boolean;
  readonly file: string;
}

/** A photo's newest correction. `label` is a class name, or null if it was taken back. Numbers grow with time. */
export interface Correction {
  readonly photo: string;
  readonly number: number;
  readonly label: string | null;
}

/** A photo is named by its id, and an encoder by a digest of all that its features depend on. Throws StorageError. */
export class SiteRecord {
  /** A tab gets its record from `openSite`. */
  constructor(private readonly connection: Connection) {}

  /** Open the record of a tab in one of its workers. */
  static async join(handle: RecordHandle): Promise<SiteRecord> {
    return new SiteRecord(await Connection.join(handle));
  }

  get handle(): RecordHandle {
    return this.connection.handle;
  }

  /** Resolves once the record cannot be used any more. The code is `taken`, `cleared`, `later` or `closed`. */
  get ended(): Promise<StorageError> {
    return this.connection.ended;
  }

  close(): void {
    this.connection.end(new StorageError('closed'));
  }

  /** Return the random bytes on which the draws of held-out photos depend. */
  async secret(): Promise<Bytes> {
    return (await this.#get<Bytes>('facts', 'secret'))!;
  }

  /** Return the files in the order of their names. A name can recur, because phones give many photos the same one. */
  files(): Promise<StoredFile[]> {
    return this.connection.read(['files'], (stores) => resultOf(stores('files').getAll()));
  }

  /** Return the photo for each digest of a file's content. */
  photosByContent(): Promise<Map<string, string>> {
    return this.connection.read(['contents'], (stores) => mapOf(stores('contents')));
  }

  /** Return the photos that have passed an encoder. */
  withFeatures(encoder: string): Promise<Set<string>> {
    return this.connection.read(['features'], async (stores) => {
      const keys = await resultOf(stores('features').getAllKeys(keysUnder(encoder)));
      return new Set((keys as [string, string][]).map(([, photo]) => photo));
    });
  }

  /** Store all results or none. A photo keeps its first thumbnail, sketch and features. */
  add(encoder: string, passed: readonly Passed[]): Promise<void> {
    const names = ['files', 'contents', 'thumbnails', 'sketches', 'features'] as const;
    // A pass can be repeated after a power cut, so it need not wait for the disk.
    const durability = 'relaxed';
    return this.connection.write(
      names,
      async (stores) => {
        for (const { file, photo, thumbnail, sketch, features } of passed) {
          stores('files').put({ name: file.name, stamp: file.stamp, content: file.content, photo });
          addIfNew(stores('contents'), file.content, photo);
          if (thumbnail) addIfNew(stores('thumbnails'), photo, compact(thumbnail));
          if (sketch) addIfNew(stores('sketches'), photo, compact(sketch));
          if (features) addIfNew(stores('features'), [encoder, photo], compact(features));
        }
      },
      durability,
    );
  }

  /** Return [photos, width]. All of these photos must have passed the encoder. */
  async features(encoder: string, photos: readonly string[]): Promise<Float32Array<ArrayBuffer>> {
    const rows = await this.#rows<Float32Array>('features', photos, (photo) => [encoder, photo]);
    return stacked(rows, Float32Array);
  }

  /** Return the sketches of these photos, one after the other. */
  async sketches(photos: readonly string[]): Promise<Bytes> {
    return stacked(await this.#rows<Uint8Array>('sketches', photos, (photo) => photo), Uint8Array);
  }

  /** Return a photo as a small JPEG. */
  async thumbnail(photo: string): Promise<Blob> {
    const jpegs = await this.#rows<Bytes>('thumbnails', [photo], (key) => key);
    return new Blob(jpegs, { type: 'image/jpeg' });
  }

  /** Return the side of each photo that has one. */
  sides(): Promise<Map<string, Side>> {
    return this.connection.read(['sides'], (stores) => mapOf(stores('sides')));
  }

  /** Store the sides of new photos, and the new names of the others. A side never changes. */
  addSides(sides: Iterable<readonly [photo: string, side: Side]>): Promise<void> {
    return this.connection.write(['sides'], async (stores) => {
      const stored = await mapOf<Side>(stores('sides'));
      for (const [photo, side] of sides)
        stores('sides').put({ ...(stored.get(photo) ?? side), file: side.file }, photo);
    });
  }

  /** Return the newest correction of each photo that has ever had one, the oldest first. */
  async corrections(): Promise<Correction[]> {
    const all = await this.connection.read(['corrections'], (stores) =>
      resultOf<Correction[]>(stores('corrections').getAll()),
    );
    return all.sort((first, second) => first.number - second.number);
  }

  /** Store corrections, and return their numbers. One is null if its photo's number differs from `replaces`. */
  correct(corrections: readonly NewCorrection[]): Promise<(number | null)[]> {
    return this.connection.write(['corrections'], async (stores) => {
      let last = (await resultOf<number | undefined>(stores('facts').get('last correction'))) ?? 0;
      const numbers = [];
      for (const { photo, label, replaces } of corrections) {
        const earlier = await resultOf<Correction | undefined>(stores('corrections').get(photo));
        if (replaces !== null && replaces !== (earlier?.number ?? 0)) {
          numbers.push(null);
          continue;
        }
        last += 1;
        stores('corrections').put({ photo, number: last, label } satisfies Correction);
        numbers.push(last);
      }
      stores('facts').put(last, 'last correction');
      return numbers;
    });
  }

  /** Return the groups as Python has written them, or null if there are none yet. */
  groups(): Promise<Bytes | null> {
    return this.#get('facts', 'groups');
  }

  /** Replace the groups. They must be on the disk before any sums of them are stored or sent. */
  storeGroups(groups: Uint8Array): Promise<void> {
    return this.connection.write([], async (stores) => void stores('facts').put(compact(groups), 'groups'));
  }

  /** Return the record of a run. `start` must differ for a later run with the same name. The caller names the types. */
  run<Facts extends object, Sent>(start: string): RunRecord<Facts, Sent> {
    return new RunRecord(this.connection, start);
  }

  /** Return what `keep` has stored under a name, or null. */
  kept<T>(name: string): Promise<T | null> {
    return this.#get('facts', ['kept', name]);
  }

  /** Store a value that belongs to no run, such as the last study, with which the page opens without a connection. */
  keep(name: string, value: unknown): Promise<void> {
    return this.connection.write([], async (stores) => void stores('facts').put(value, ['kept', name]));
  }

  #get<T>(store: StoreName, key: IDBValidKey): Promise<T | null> {
    return this.connection.read([store], async (stores) => (await resultOf<T>(stores(store).get(key))) ?? null);
  }

  #rows<T>(store: StoreName, photos: readonly string[], keyOf: (photo: string) => IDBValidKey): Promise<T[]> {
    return this.connection.read([store], async (stores) => {
      const rows = await Promise.all(photos.map((photo) => resultOf<T | undefined>(stores(store).get(keyOf(photo)))));
      const lacking = rows.indexOf(undefined);
      if (lacking >= 0) throw new Error(`the ${store} lack the photo ${photos[lacking]}`);
      return rows as T[];
    });
  }
}

function addIfNew(store: IDBObjectStore, key: IDBValidKey, value: unknown): void {
  const request = store.add(value, key);
  request.onerror = (event) => {
    // This keeps the transaction from being aborted.
    if (request.error?.name === 'ConstraintError') event.preventDefault();
  };
}

function stacked<T extends Uint8Array | Float32Array>(
  rows: readonly ArrayLike<number>[],
  Kind: new (length: number) => T,
): T {
  const width = rows[0]?.length ?? 0;
  const all = new Kind(rows.length * width);
  rows.forEach((row, index) => all.set(row, index * width));
  return all;
}
