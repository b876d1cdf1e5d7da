/**
 * Decodes each new file once, passes each new photo through the encoder once, and stores the results, as
 * fedbus/sites/photos/one_pass.py does. A file is recognised by its path, size and time, or else by its bytes, or
 * else by its pixels.
 */
import { counted, quantity } from '../../dashboard/format';
import { MAX_TAB_PHOTOS } from '../../schemas/generated/tab';
import type { Passed, SeenFile, SiteRecord } from '../storage/record';
import type { Encoder } from './encoder';
import { type ChosenFile, notesOnUnused, pathsBeside } from './files';
import { inLanes } from './lanes';
import { Counter, type Progress } from './progress';
import { Readers } from './readers';
import { byCause, type Cause, type Unreadable, UnreadableError } from './unreadable';

/** The most work in milliseconds that a reload loses. */
const SAVE_EVERY_MS = 1_000;

/** A photo that has just passed the encoder. */
export interface NewPhoto {
  readonly id: string;
  readonly path: string;
  readonly features: Float32Array<ArrayBuffer>;
  readonly sketch: Uint8Array<ArrayBuffer>;
}

export interface PassOptions {
  readonly onProgress?: (progress: Progress) => void;
  /** Gets new photos about every second, once they are stored. The pass does not wait for it. */
  readonly onPassed?: (photos: readonly NewPhoto[]) => void;
  /** Stops the pass. What is finished then stays. */
  readonly signal?: AbortSignal;
}

export interface PassResult {
  /** Photos that have passed the encoder now. */
  readonly added: number;
  /** Files whose photo the site had already: the same file, a renamed one, or a copy. */
  readonly known: number;
  readonly unreadable: readonly Unreadable[];
  /** Sentences about chosen files that are not used. */
  readonly notes: readonly string[];
  readonly wasStopped: boolean;
}

/** `photo` is null if the site has no room for it. */
interface Decoded {
  readonly photo: string | null;
  readonly wasEncoded: boolean;
}

const NO_ROOM: Decoded = { photo: null, wasEncoded: false };

/** The latest pass of each record. */
const passes = new WeakMap<SiteRecord, Promise<unknown>>();

/**
 * Add photos to the record. A second call waits for the first. Throws PassError, or StorageError if the storage is
 * full. Both messages are for the owner, and what was stored before stays.
 */
export function passPhotos(
  files: readonly ChosenFile[],
  encoder: Encoder,
  record: SiteRecord,
  options: PassOptions = {},
): Promise<PassResult> {
  const run = async (): Promise<PassResult> => {
    const [byContent, passed] = await Promise.all([record.photosByContent(), record.withFeatures(encoder.key)]);
    return new Pass(encoder, record, byContent, passed, options).run(files);
  };
  const result = (passes.get(record) ?? Promise.resolve()).then(run, run);
  passes.set(record, result);
  return result;
}

const stampOf = (file: Blob): string => (file instanceof File ? `${file.size} ${file.lastModified}` : '');

class Pass {
  readonly #readers = new Readers();
  /** The work on each new content and each new photo. A copy waits for it, and so is never stored without features. */
  readonly #contents = new Map<string, Promise<Decoded>>();
  readonly #photos = new Map<string, Promise<unknown>>();
  readonly #unsaved: (Passed & Partial<Pick<NewPhoto, 'features' | 'sketch'>>)[] = [];
  #saving = Promise.resolve();
  #savedAt = performance.now();
  readonly #unreadable: { path: string; cause: Cause }[] = [];
  #added = 0;
  #known = 0;
  #beyondLimit = 0;

  constructor(
    private readonly encoder: Encoder,
    private readonly record: SiteRecord,
    private readonly byContent: ReadonlyMap<string, string>,
    /** The photos whose features the record had at the start. */
    private readonly passed: ReadonlySet<string>,
    private readonly options: PassOptions,
  ) {}

  async run(files: readonly ChosenFile[]): Promise<PassResult> {
    const { onProgress, signal } = this.options;
    let photos: ChosenFile[];
    try {
      photos = await this.#readers.photosAmong(files);
      const unknown = await this.#withoutUnchanged(photos);
      this.#known = photos.length - unknown.length;
      const counter = new Counter(this.#known, photos.length);
      onProgress?.(counter.progress);
      await inLanes(unknown, signal, async (file, stop) => {
        const wasEncoded = await this.#take(file, stop);
        if (stop.aborted) return;
        counter.count(wasEncoded);
        onProgress?.(counter.progress);
        if (performance.now() >= this.#savedAt + SAVE_EVERY_MS) await this.#save();
      });
    } finally {
      this.#readers.close();
      await this.#save();
    }
    return {
      added: this.#added,
      known: this.#known,
      unreadable: byCause(this.#unreadable),
      notes: [...this.#noteOnLimit(), ...notesOnUnused(pathsBeside(photos, files))],
      wasStopped: signal?.aborted ?? false,
    };
  }

  /** Leave out the files that have their stored path, size and time. They are not even read. */
  async #withoutUnchanged(files: readonly ChosenFile[]): Promise<ChosenFile[]> {
    const stored = (await this.record.files()).filter(({ photo, stamp }) => stamp !== '' && this.passed.has(photo));
    const keys = new Set(stored.map(({ name, stamp }) => `${stamp}/${name}`));
    return files.filter(({ path, file }) => !keys.has(`${stampOf(file)}/${path}`));
  }

  /** Bring a file into `#unsaved`, or note why not. Return whether it has passed the encoder. */
  async #take(chosen: ChosenFile, stop: AbortSignal): Promise<boolean> {
    try {
      const content = await this.#readers.digest(chosen);
      const file = { name: chosen.path, stamp: stampOf(chosen.file), content };
      const stored = this.byContent.get(content);
      if (stored !== undefined && this.passed.has(stored)) return this.#recognise(file, stored);
      const original = this.#contents.get(content);
      if (original !== undefined) return this.#recognise(file, (await original).photo);
      const work = this.#decode(chosen, file, stop);
      this.#contents.set(content, work);
      const { photo, wasEncoded } = await work;
      return wasEncoded || this.#recognise(file, photo);
    } catch (error) {
      if (!(error instanceof UnreadableError)) throw error;
      this.#unreadable.push({ path: chosen.path, cause: error.cause });
      return false;
    }
  }

  /** Note a file that needs no encoder. */
  #recognise(file: SeenFile, photo: string | null): false {
    if (photo === null) this.#beyondLimit += 1;
    else this.#unsaved.push({ file, photo });
    return false;
  }

  async #decode(chosen: ChosenFile, file: SeenFile, stop: AbortSignal): Promise<Decoded> {
    if (this.#isFull) return NO_ROOM;
    const { id, pixels, sketch, thumbnail } = await this.#readers.prepare(chosen, this.encoder.input);
    // Another encoder gets other pixels, and the photo keeps its first id.
    const photo = this.byContent.get(file.content) ?? id;
    if (this.passed.has(photo) || this.#photos.has(photo)) {
      await this.#photos.get(photo);
      return { photo, wasEncoded: false };
    }
    if (this.#isFull) return NO_ROOM;
    const work = this.encoder.encode(pixels, stop).then((features) => {
      this.#unsaved.push({ file, photo, thumbnail, sketch, features });
    });
    this.#photos.set(photo, work);
    await work;
    return { photo, wasEncoded: true };
  }

  get #isFull(): boolean {
    return this.passed.size + this.#photos.size >= MAX_TAB_PHOTOS;
  }

  /** Store the finished files. Transactions end in their order, and none follows a failed one. */
  #save(): Promise<void> {
    const batch = this.#unsaved.splice(0);
    this.#savedAt = performance.now();
    this.#saving = this.#saving.then(async () => {
      if (batch.length === 0) return;
      await this.record.add(this.encoder.key, batch);
      const added = batch.flatMap(({ file, photo, features, sketch }) =>
        features && sketch ? [{ id: photo, path: file.name, features, sketch }] : [],
      );
      this.#added += added.length;
      this.#known += batch.length - added.length;
      if (added.length > 0) this.options.onPassed?.(added);
    });
    return this.#saving;
  }

  #noteOnLimit(): string[] {
    if (this.#beyondLimit === 0) return [];
    const limit = `A browser holds at most ${counted(MAX_TAB_PHOTOS)} photos`;
    return [`${limit}, and has left out ${quantity(this.#beyondLimit, 'photos')}. A site with Python takes more.`];
  }
}
