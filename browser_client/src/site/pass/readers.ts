/** Reads photos in a few workers, so that the encoder never waits for one. */
import type { Target } from '../../training/image_files';
import { Caller } from './calls';
import { type ChosenFile, isNamedAsPhoto } from './files';
import type { Prepared } from './prepare';
import type { READING } from './reading';
import WORKER_URL from './worker.ts?worker&url';

/** A reader is fast enough for about three threads of the encoder. Each may hold a photo at its full size. */
const CORES_PER_READER = 3;
const MOST_READERS = 3;

/** The methods throw UnreadableError and PassError. */
export class Readers {
  readonly #workers: Caller<typeof READING>[] = [];
  readonly #most = Math.min(MOST_READERS, Math.ceil(navigator.hardwareConcurrency / CORES_PER_READER));
  #isClosed = false;

  /** Return the files that are meant as photos. */
  async photosAmong(files: readonly ChosenFile[]): Promise<ChosenFile[]> {
    const answers = files.map(async (file) => isNamedAsPhoto(file) || this.#leastBusy().call('startsAsPhoto', file));
    const arePhotos = await Promise.all(answers);
    return files.filter((_, index) => arePhotos[index]);
  }

  /** Return the SHA-256 of a file's bytes. */
  digest(file: ChosenFile): Promise<string> {
    return this.#leastBusy().call('digest', file);
  }

  prepare(file: ChosenFile, input: Target): Promise<Prepared> {
    return this.#leastBusy().call('prepare', file, input);
  }

  close(): void {
    this.#isClosed = true;
    for (const worker of this.#workers) worker.end();
  }

  #leastBusy(): Caller<typeof READING> {
    if (this.#isClosed) throw new Error('the readers are closed');
    const [first] = this.#workers.sort((one, other) => one.openCalls - other.openCalls);
    if (first !== undefined && (first.openCalls === 0 || this.#workers.length >= this.#most)) return first;
    this.#workers.push(new Caller(WORKER_URL, 'photo-reader'));
    return this.#workers.at(-1)!;
  }
}
