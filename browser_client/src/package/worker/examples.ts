/**
 * Converts the examples and labels that a page gives into what a model trains on, and refuses those that do not fit.
 */
import { CheckError } from '../../schemas/checks';
import type { Manifest } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import type { Pieces } from '../../texts/pieces';
import { targetOf, toImages } from '../../training/image_files';
import { nearest } from '../../training/levels';
import { inputShape, sizeOf } from '../../training/manifest';
import { writeImages, writeTokens, writeVectors } from '../../training/shards';
import type { Labelled, SentExample } from './messages';
import { continuesTexts, inputOf, targetScaleOf } from './model_traits';
import { InputError } from './problems';
import { isRow, type Table } from './rows';
import { type Text, Texts } from './texts';

/** Largest number of examples in one call. */
const MAX_EXAMPLES = 1_000_000;
/** 1 GiB of converted examples in one call: 7,000 images of 224 × 224 pixels, or 350,000 of 32 × 32. */
const MAX_BYTES = 2 ** 30;
/** An error message quotes at most this many characters of a label, and this many classes. */
const QUOTED_CHARACTERS = 200;
const QUOTED_CLASSES = 10;

type Labels = Labelled['labels'];

export class Converter {
  readonly #texts: Texts;

  /**
   * `classes` are those that labels refer to. `read` returns a file of the manifest. `table` converts rows with named
   * cells into vectors, if the model was built for a table.
   */
  constructor(
    private readonly manifest: Manifest,
    private readonly classes: readonly string[],
    read: (file: Ref) => Promise<Uint8Array>,
    private readonly table: Table | null = null,
  ) {
    this.#texts = new Texts(manifest, read);
  }

  /** Return the shard of at least one example. `proceed` can throw to end the conversion. Throws InputError. */
  async shard(sent: readonly SentExample[], proceed: () => Promise<void>): Promise<Uint8Array<ArrayBuffer>> {
    const { model } = this.manifest;
    const examples = sent.map((example, index) => {
      if (this.table && isRow(example)) return this.table.vectorOf(example, index);
      return example;
    });
    const size = sizeOf(inputShape(model));
    this.#check(examples, size);
    if ('values' in model) {
      const data = joinVectors(examples as ArrayLike<number>[], size);
      return writeVectors({ count: examples.length, size, data });
    }
    if ('tokens' in model) return writeTokens(await this.#texts.rows(examples as Text[], proceed));
    const target = targetOf(this.manifest, model);
    const images = toImages(examples as ImageBitmapSource[], target, /* invertsLightImages */ false, proceed);
    return writeImages(await images.catch(refuseImage));
  }

  /** Return the pieces of each example that `shard` has accepted but cut, by its index. */
  longTexts(examples: readonly SentExample[], proceed: () => Promise<void>): Promise<Map<number, Pieces>> {
    return this.#texts.longOnes(examples as Text[], proceed);
  }

  /** Throw InputError unless the model takes this many examples of this type. Each becomes `size` values. */
  #check(examples: readonly SentExample[], size: number): void {
    const input = inputOf(this.manifest);
    const count = examples.length;
    // Pixels are bytes, while vectors are float32 and token ids int32.
    const bytesPerValue = input === 'images' ? 1 : 4;
    const most = Math.min(MAX_EXAMPLES, Math.floor(MAX_BYTES / size / bytesPerValue));
    if (count === 0) throw new InputError('examples', 'there are no examples', 'Give at least one.');
    if (count > most) {
      throw new InputError('examples', `${count} examples are more than ${most}`, 'Give them in parts.');
    }
    // A text can also be given as a vector of token ids.
    const accepted = input === 'texts' ? [input, 'vectors'] : [input];
    const wrong = examples.findIndex((example) => !accepted.includes(typeOf(example)));
    if (wrong >= 0) {
      const hint = `${HINTS[input]} A single example goes into an array, too.`;
      throw new InputError('examples', `the model takes ${input}, and example ${wrong} is not one`, hint);
    }
  }

  /** Return the class index of each example. A regression target is rounded to the nearest level. Throws InputError. */
  async labels({ examples, labels }: Labelled): Promise<number[]> {
    if (labels.length !== examples.length) {
      throw new InputError('labels', `there are ${labels.length} labels for ${examples.length} examples`);
    }
    if (targetScaleOf(this.manifest) !== null) return this.#nearestLevels(labels);
    if (continuesTexts(this.manifest)) return this.#tokenIds(labels);
    return this.#classIndices(labels);
  }

  /** Convert the labels of a regression, whose classes are named after its levels. */
  #nearestLevels(labels: Labels): number[] {
    const levels = this.classes.map(Number);
    return labels.map((label, position) => {
      if (!Number.isFinite(label)) refuseLabel(label, position, 'but the model predicts a number', 'Give numbers.');
      return nearest(levels, label as number);
    });
  }

  /** Convert the labels of a language model, whose classes are tokens. A label is a token's text, name or id. */
  async #tokenIds(labels: Labels): Promise<number[]> {
    const indices = indicesByLabel(this.classes);
    // The names of tokens are not always their text: a space is `\x20` or `Ġ`.
    for (const label of new Set(labels)) {
      const ids = typeof label === 'string' ? await this.#texts.idsOfLabel(label) : [];
      if (ids.length === 1) indices.set(label, ids[0]!);
    }
    const hint = 'Give the text, the name or the id of the token that follows.';
    return labels.map(
      (label, position) => indices.get(label) ?? refuseLabel(label, position, 'which is not one token', hint),
    );
  }

  /** Convert the labels of a classifier. A label is the name or the index of a class. */
  #classIndices(labels: Labels): number[] {
    const { classes } = this;
    const indices = indicesByLabel(classes);
    const quoted = classes.slice(0, QUOTED_CLASSES).map((name) => JSON.stringify(name));
    if (classes.length > QUOTED_CLASSES) quoted.push('…');
    const listed = `but the ${classes.length} classes are ${quoted.join(', ')}`;
    return labels.map((label, position) => {
      // With the classes "1" and "2", the number 1 could be the name of the first or the index of the second.
      const indexAsName = typeof label === 'number' ? indices.get(String(label)) : undefined;
      if (indexAsName !== undefined && indexAsName !== label) {
        const hint = 'Give the names of the classes as strings.';
        refuseLabel(label, position, `and the class "${label}" has the index ${indexAsName}`, hint);
      }
      return indices.get(label) ?? refuseLabel(label, position, listed);
    });
  }
}

/** Return the index of each class under both labels that can stand for it: its name, and the index itself. */
function indicesByLabel(classes: readonly string[]): Map<unknown, number> {
  const indices = new Map<unknown, number>();
  for (const [index, name] of classes.entries()) {
    indices.set(name, index);
    indices.set(index, index);
  }
  return indices;
}

function refuseLabel(label: unknown, position: number, problem: string, hint?: string): never {
  const start = String(label).slice(0, QUOTED_CHARACTERS);
  const shown = typeof label === 'string' ? JSON.stringify(start) : start;
  throw new InputError('labels', `label ${position} is ${shown}, ${problem}`, hint);
}

function refuseImage(error: unknown): never {
  if (!(error instanceof CheckError)) throw error;
  throw new InputError('examples', error.message, 'Give JPEG, PNG or WebP, or an <img> that shows the file.');
}

const HINTS = {
  images: 'Give files, <img>, <canvas>, <video> or ImageData, and not their addresses.',
  vectors: 'Give an array of numbers for each.',
  texts: 'Give strings, or arrays of token ids.',
};

/** Return which input of a model an example is: `texts`, `vectors`, `images`, or else `other`. */
export function typeOf(example: unknown): string {
  if (typeof example === 'string') return 'texts';
  if (Array.isArray(example) || ArrayBuffer.isView(example)) return 'vectors';
  if ('VideoFrame' in globalThis && example instanceof VideoFrame) return 'images';
  const isImage = [Blob, ImageBitmap, ImageData].some((type) => example instanceof type);
  return isImage ? 'images' : 'other';
}

/** Return the vectors in one array. Throws InputError unless each has `size` numbers that are finite as float32. */
function joinVectors(vectors: readonly ArrayLike<number>[], size: number): Float32Array {
  const data = new Float32Array(vectors.length * size);
  for (const [index, vector] of vectors.entries()) {
    if (vector.length !== size) {
      throw new InputError('examples', `example ${index} has ${vector.length} values, but the model takes ${size}`);
    }
    for (let position = 0; position < size; position++) {
      const value = vector[position]!;
      if (typeof value !== 'number' || !Number.isFinite(Math.fround(value))) {
        throw new InputError(
          'examples',
          `value ${position} of example ${index} is not a finite number`,
          'Replace missing values, and convert texts.',
        );
      }
      data[index * size + position] = value;
    }
  }
  return data;
}
