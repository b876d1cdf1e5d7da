/** Keeps Python up to date with the stored photos and labels, and stores what Python decides about them. */
import type { Guess, Listed, Outlook, OwnLabel, Study as Terms } from '../../schemas/generated/tab';
import { type Core, type EncodedPhoto, type RunDocuments, SKETCH_BYTES, type Sums } from '../core';
import type { SiteRecord, StoredFile } from '../storage/record';
import { stampOf } from './stamp';

export class Album {
  /** The run as Python has read it. It is null while a run is being opened. */
  terms: Terms | null = null;
  /** The key of that run's encoder in the record. */
  encoder = '';
  /** A new object after each listing. It is null without photos. */
  listed: Listed | null = null;
  /** The files of the listed photos. */
  files: readonly StoredFile[] = [];
  /** The number of photos that have passed only the encoder of an earlier run. */
  outdated = 0;
  /** The labels of the training photos. Those of test photos change no sums. */
  labels: readonly OwnLabel[] = [];
  stamp = stampOf(0, []);
  /** Counts the changes of photos and labels, also those of test photos. */
  revision = 0;
  #heldOut: ReadonlySet<string> = new Set();
  readonly #inPython = new Set<string>();
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor(
    readonly core: Core,
    readonly record: SiteRecord,
    private readonly onChange: () => void,
  ) {}

  /** The number of different photos. */
  get count(): number {
    return this.listed === null ? 0 : this.listed.training + this.listed.held_out;
  }

  /**
   * Begin with a run, and give Python the stored photos. Rejects with `SiteProblem` if a tab cannot take part.
   *
   * @param encoderOf Returns the key of the run's encoder. It is called once Python has accepted the run.
   */
  open(run: RunDocuments, encoderOf: () => Promise<string>): Promise<Terms> {
    return this.#inTurn(async () => {
      this.terms = null;
      this.listed = null;
      this.onChange();
      this.#inPython.clear();
      const terms = await this.core.open(run);
      this.encoder = await encoderOf();
      await this.#list(terms);
      this.terms = terms;
      this.onChange();
      return terms;
    });
  }

  /** Give Python photos that have just passed, and return the teacher's guesses. They count from the next listing. */
  guess(photos: readonly EncodedPhoto[]): Promise<Guess[]> {
    return this.#inTurn(() => this.#give(photos));
  }

  /** Take in the photos that a pass has stored. */
  list(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.terms !== null) await this.#list(this.terms);
      this.onChange();
    });
  }

  /** Take in the labels that the review has stored. */
  async readLabels(): Promise<void> {
    await this.#readLabels();
    this.onChange();
  }

  /** Say what would leave now. */
  outlook(): Promise<Outlook> {
    return this.withLabels((corrections, groups) => this.core.outlook(corrections, groups));
  }

  /** Return the sums with the latest labels, once their groups are on the disk. */
  sums(): Promise<Sums & { readonly stamp: string }> {
    return this.withLabels(async (corrections, groups) => {
      const stamp = stampOf(this.files.length, this.#ofTraining(corrections));
      const sums = await this.core.sums(corrections, groups);
      if (sums.groups !== null) await this.record.storeGroups(sums.groups);
      return { ...sums, stamp };
    });
  }

  /** Do some work with the stored labels and groups, while neither the photos nor the groups change. */
  withLabels<T>(work: (corrections: OwnLabel[], groups: Uint8Array<ArrayBuffer> | null) => Promise<T>): Promise<T> {
    return this.#inTurn(async () => work(await this.record.corrections(), await this.record.groups()));
  }

  async #list({ width }: Terms): Promise<void> {
    const { core, record } = this;
    const stored = await record.files();
    const passed = await record.withFeatures(this.encoder);
    const files = stored.filter(({ photo }) => passed.has(photo));
    let listed: Listed | null = null;
    if (files.length > 0) {
      await this.#add(files, width);
      const sides = [...(await record.sides())].map(([photo, side]) => ({ photo, ...side }));
      const paths = files.map(({ name, photo }) => ({ path: name, photo }));
      listed = await core.list(paths, sides, await record.secret());
      if (listed.sides.length > 0) await record.addSides(listed.sides.map(({ photo, ...side }) => [photo, side]));
      const heldOut = [...sides, ...listed.sides].filter((side) => side.is_held_out);
      this.#heldOut = new Set(heldOut.map(({ photo }) => photo));
    }
    this.outdated = new Set(stored.map(({ photo }) => photo).filter((photo) => !passed.has(photo))).size;
    this.files = files;
    await this.#readLabels();
    this.listed = listed;
  }

  async #add(files: readonly StoredFile[], width: number): Promise<void> {
    const ids = [...new Set(files.map(({ photo }) => photo))].filter((id) => !this.#inPython.has(id));
    const features = await this.record.features(this.encoder, ids);
    const sketches = await this.record.sketches(ids);
    await this.#give(
      ids.map((id, row) => ({
        id,
        features: features.subarray(row * width, (row + 1) * width),
        sketch: sketches.subarray(row * SKETCH_BYTES, (row + 1) * SKETCH_BYTES),
      })),
    );
  }

  async #give(photos: readonly EncodedPhoto[]): Promise<Guess[]> {
    const guesses = await this.core.add(photos);
    for (const { id } of photos) this.#inPython.add(id);
    return guesses;
  }

  async #readLabels(): Promise<void> {
    this.labels = this.#ofTraining(await this.record.corrections());
    this.stamp = stampOf(this.files.length, this.labels);
    this.revision += 1;
  }

  #ofTraining(corrections: readonly OwnLabel[]): OwnLabel[] {
    return corrections.filter(({ photo, label }) => label !== null && !this.#heldOut.has(photo));
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastTurn.then(work);
    // The caller gets the failure, and the next work goes on.
    this.#lastTurn = result.catch(() => undefined);
    return result;
  }
}
