/**
 * Keeps the examples that the person at this browser has added to train on, across changes of view and run.
 *
 * Every edit replaces the array of a list's examples. The identity of that array therefore tells whether the tab is
 * training on exactly these examples.
 */

export interface OwnExample<Item> {
  readonly item: Item;
  /**
   * The label that the person chose. If null, the model's most likely class is used. A label from a file or from another
   * run may name none of the model's classes. The example is then not trained on.
   */
  readonly label: string | null;
  /** True if the person has added the example to the card that the page has for its class. It is then shown there. */
  readonly isInCard?: boolean;
}

/** Convert examples into a shard. */
export type Encode<Item> = (items: readonly Item[]) => Uint8Array<ArrayBuffer> | Promise<Uint8Array<ArrayBuffer>>;

/** Examples of one type. An `Item` is an image file, a row or a text. */
export class OwnList<Item> {
  chosen: readonly OwnExample<Item>[] = [];
  /** All chosen examples, once they are converted. */
  shard: Uint8Array<ArrayBuffer> | null = null;
  /** Why examples were left out. */
  problem = '';
  #encode: Encode<Item> | null = null;
  #format = '';
  /** Counts the conversions, so that only the latest one sets `shard`. */
  #conversions = 0;

  constructor(
    private readonly maximum: number,
    private readonly onChange: () => void,
    /** Called after examples were added, removed or labelled, with the previous ones. */
    private readonly onEdit: (before: readonly OwnExample<unknown>[]) => void,
  ) {}

  /** Set how to convert the examples. They are converted again if `format`, which describes the result, has changed. */
  async convertTo(format: string, encode: Encode<Item>): Promise<void> {
    if (format === this.#format) return;
    this.#format = format;
    this.#encode = encode;
    await this.#convert();
  }

  /** Add examples. `problem` says why others of the same source were left out. */
  async add(added: readonly OwnExample<Item>[], problem = ''): Promise<void> {
    const all = [...this.chosen, ...added];
    const tooMany = all.length > this.maximum ? `Only the first ${this.maximum} examples were kept.` : '';
    this.problem = [problem, tooMany].join(' ').trim();
    const kept = all.slice(0, this.maximum);
    if (kept.length === this.chosen.length) return this.onChange();
    this.#edit(kept);
    await this.#convert();
  }

  /** Add examples in place of all earlier ones. */
  replace(added: readonly OwnExample<Item>[], problem = ''): Promise<void> {
    this.#edit([]);
    return this.add(added, problem);
  }

  async remove(index: number): Promise<void> {
    this.#edit(this.chosen.filter((_, position) => position !== index));
    await this.#convert();
  }

  label(index: number, label: string): void {
    this.#edit(this.chosen.map((example, position) => (position === index ? { ...example, label } : example)));
    this.onChange();
  }

  /**
   * Store the predicted classes as labels where the person has chosen none. The person accepts these predictions by
   * starting to train, so they must not change when a later model predicts other classes.
   */
  accept(classes: readonly string[], predictions: readonly (number | null)[]): void {
    const predicted = (position: number): string | null => classes[predictions[position] ?? -1] ?? null;
    this.#edit(this.chosen.map((example, position) => ({ ...example, label: example.label ?? predicted(position) })));
  }

  /** Return the class index of each example: the predicted one if it has no label, and null for an unknown label. */
  labels(classes: readonly string[], predictions: readonly (number | null)[]): readonly (number | null)[] {
    const indices = new Map(classes.map((name, index) => [name, index]));
    return this.chosen.map(
      ({ label }, position) => (label === null ? predictions[position] : indices.get(label)) ?? null,
    );
  }

  /** Convert the current examples into `shard`, which is null in the meantime. */
  async #convert(): Promise<void> {
    this.#conversions += 1;
    const conversion = this.#conversions;
    this.shard = null;
    const items = this.chosen.map(({ item }) => item);
    const encoding = items.length === 0 || this.#encode === null ? null : this.#encode(items);
    // Await even null, which defers `onChange`. Preact's effects call this method while the page is being rendered,
    // and `onChange` must not interrupt that.
    const shard = await encoding;
    // The examples may have changed while images were being converted.
    if (conversion !== this.#conversions) return;
    this.shard = shard;
    this.onChange();
  }

  #edit(chosen: readonly OwnExample<Item>[]): void {
    const before = this.chosen;
    this.chosen = chosen;
    this.onEdit(before);
  }
}

/** All examples that the person has added, by their type. */
export class OwnData {
  readonly images: OwnList<File>;
  /** Images for which the person only wants to see the predictions. The tab never trains on them. */
  readonly tried: OwnList<File>;
  readonly texts: OwnList<string>;
  readonly #rows = new Map<string, OwnList<Row>>();
  /** True if the training has ended because the person changed the examples. */
  wasEndedByEdit = false;
  #invertLight = true;
  /** The examples that the tab trains on, and the run that it trains them for. */
  #training: { readonly run: string; readonly chosen: readonly OwnExample<unknown>[] } | null = null;

  /** `endTraining` makes the tab train on no own examples any more. */
  constructor(
    private readonly onChange: () => void,
    private readonly endTraining: () => void,
  ) {
    this.images = new OwnList(MAX_IMAGES, onChange, this.#onEdit);
    this.tried = new OwnList(MAX_IMAGES, onChange, () => undefined);
    this.texts = new OwnList(MAX_ROWS, onChange, this.#onEdit);
  }

  /** Whether to invert greyscale images with a light background. */
  get invertLight(): boolean {
    return this.#invertLight;
  }

  set invertLight(inverts: boolean) {
    this.#invertLight = inverts;
    // This changes the images that the model gets, so it ends a training on them as an edit does.
    this.#onEdit(this.images.chosen);
  }

  /** Record that the tab trains on these examples for a run. It trains on one list at a time. */
  train(run: string, { chosen }: Pick<OwnList<unknown>, 'chosen'>): void {
    this.#training = { run, chosen };
    this.wasEndedByEdit = false;
  }

  /** Return whether the tab trains on these examples for the run. */
  isTraining(run: string, { chosen }: Pick<OwnList<unknown>, 'chosen'>): boolean {
    return this.#training?.run === run && this.#training.chosen === chosen;
  }

  /** The run for which the tab trains on own examples, or null. */
  get run(): string | null {
    return this.#training?.run ?? null;
  }

  stopTraining(): void {
    this.#training = null;
    this.endTraining();
  }

  /** Stop the training if it uses the list that was just edited, because its copy of the examples is out of date. */
  readonly #onEdit = (before: readonly OwnExample<unknown>[]): void => {
    if (this.#training?.chosen !== before) return;
    this.wasEndedByEdit = true;
    this.stopTraining();
  };

  /** Return the rows of tables with these columns. Runs on other tables have other rows. */
  rows(columns: readonly string[]): OwnList<Row> {
    const key = JSON.stringify(columns);
    const existing = this.#rows.get(key) ?? new OwnList<Row>(MAX_ROWS, this.onChange, this.#onEdit);
    this.#rows.set(key, existing);
    return existing;
  }

  get isEmpty(): boolean {
    return [this.images, this.texts, ...this.#rows.values()].every(({ chosen }) => chosen.length === 0);
  }
}

/** The cells of a row, in the order of the schema's columns. Empty text stands for a missing cell. */
export type Row = readonly string[];

/** Largest numbers of examples, so that the page can show them all, and predict them in a few seconds. */
const MAX_IMAGES = 50;
const MAX_ROWS = 200;
