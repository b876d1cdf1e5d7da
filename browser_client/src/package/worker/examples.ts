/** Checks the examples and labels that a page gives, and converts them into a shard for a model. */
import { CheckError } from '../../schemas/checks';
import type { Manifest, QuantitySpec } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { targetOf, toImages } from '../../training/image_files';
import { inputShape, sizeOf } from '../../training/manifest';
import { writeImages, writeTokens, writeVectors } from '../../training/safetensors';
import { nearest } from '../../training/selection';
import { drawShrunk } from '../../training/shrink';
import type { About } from '../api';
import type { Keepable, Labelled, SentExample } from './messages';
import { InputError } from './problems';
import { isRow, type Table } from './rows';
import { type Text, Texts } from './texts';

/** Largest number of examples in one call. */
const MAX_EXAMPLES = 1_000_000;
/** 1 GiB of converted examples in one call: 7,000 images of 224 × 224 pixels, or 350,000 of 32 × 32. */
const MAX_BYTES = 2 ** 30;

export const inputOf = ({ model }: Manifest): About['input'] =>
  'values' in model ? 'vectors' : 'tokens' in model ? 'texts' : 'images';

export const quantityOf = ({ model }: Manifest): QuantitySpec | null => ('values' in model ? model.quantity : null);

export const continuesTexts = ({ model }: Manifest): boolean => 'tokens' in model && !('vocabulary' in model);

export class Converter {
  readonly #texts: Texts;

  /** `classes` are those that labels refer to. `read` returns a file of the manifest. */
  constructor(
    private readonly manifest: Manifest,
    private readonly classes: readonly string[],
    read: (file: Ref) => Promise<Uint8Array>,
    private readonly table: Table | null = null,
  ) {
    this.#texts = new Texts(manifest, read);
  }

  /** Return the shard of at least one example. `proceed` can throw to end the conversion. Throws InputError. */
  async shard(given: readonly SentExample[], proceed: () => Promise<void>): Promise<Uint8Array<ArrayBuffer>> {
    const { model } = this.manifest;
    const input = inputOf(this.manifest);
    const examples = given.map((one, at) => (this.table && isRow(one) ? this.table.vectorOf(one, at) : one));
    const count = examples.length;
    const size = sizeOf(inputShape(model));
    const most = Math.min(MAX_EXAMPLES, Math.floor(MAX_BYTES / size / (input === 'images' ? 1 : 4)));
    if (count === 0) throw new InputError('examples', 'there are no examples', 'Give at least one.');
    if (count > most)
      throw new InputError('examples', `${count} examples are more than ${most}`, 'Give them in parts.');
    const accepted = input === 'texts' ? [input, 'vectors'] : [input];
    const wrong = examples.findIndex((example) => !accepted.includes(typeOf(example)));
    if (wrong >= 0) {
      const hint = `${HINTS[input]} A single example goes into an array, too.`;
      throw new InputError('examples', `the model takes ${input}, and example ${wrong} is not one`, hint);
    }
    if ('values' in model)
      return writeVectors({ count, size, data: joinVectors(examples as ArrayLike<number>[], size) });
    if ('tokens' in model) return writeTokens(await this.#texts.rows(examples as Text[], proceed));
    const images = toImages(examples as ImageBitmapSource[], targetOf(this.manifest, model), false, proceed);
    return writeImages(
      await images.catch((error: unknown) => {
        throw error instanceof CheckError
          ? new InputError('examples', error.message, 'Give JPEG, PNG or WebP, or an <img> that shows the file.')
          : error;
      }),
    );
  }

  /** Return the class index of each example. A quantity is rounded to the nearest level. Throws InputError. */
  async labels({ examples, labels }: Labelled): Promise<number[]> {
    const { classes } = this;
    if (labels.length !== examples.length) {
      throw new InputError('labels', `there are ${labels.length} labels for ${examples.length} examples`);
    }
    const refuse = (at: number, problem: string, hint?: string): never => {
      const label = labels[at];
      const shown = typeof label === 'string' ? JSON.stringify(label.slice(0, 200)) : String(label).slice(0, 200);
      throw new InputError('labels', `label ${at} is ${shown}, ${problem}`, hint);
    };
    if (quantityOf(this.manifest) !== null) {
      const levels = classes.map(Number);
      return labels.map((label, at) =>
        Number.isFinite(label)
          ? nearest(levels, label as number)
          : refuse(at, 'but the model estimates a quantity', 'Give numbers.'),
      );
    }
    const indices = new Map<unknown, number>(classes.flatMap((name, at) => [[name, at] as const, [at, at] as const]));
    if (continuesTexts(this.manifest)) {
      // The names of tokens are not always their text: a space is `\x20` or `Ġ`.
      for (const label of new Set(labels)) {
        const ids = typeof label === 'string' ? await this.#texts.idsOfLabel(label) : [];
        if (ids.length === 1) indices.set(label, ids[0]!);
      }
      const hint = 'Give the text, the name or the id of the token that follows.';
      return labels.map((label, at) => indices.get(label) ?? refuse(at, 'which is not one token', hint));
    }
    const known = classes.slice(0, 10).map((name) => JSON.stringify(name));
    const listed = `but the ${classes.length} classes are ${known.join(', ')}${classes.length > 10 ? ', …' : ''}`;
    return labels.map((label, at) => {
      const named = typeof label === 'number' ? indices.get(String(label)) : undefined;
      if (named !== undefined && named !== label) {
        refuse(at, `and the class "${label}" has the index ${named}`, 'Give the names of the classes as strings.');
      }
      return indices.get(label) ?? refuse(at, listed);
    });
  }
}

/** Pixels of the longer side of a kept picture, and the size of a file that is kept as it is. */
const KEPT_SIDE = 448;
const KEPT_BYTES = 30_000;

/** Return what a browser keeps of a valid example to show it again. */
export async function smallCopy(example: SentExample): Promise<Keepable['content']['example']> {
  if (typeof example === 'string') return example.slice(0, KEPT_BYTES);
  if (typeOf(example) !== 'images') return example as ArrayLike<number>;
  if (example instanceof Blob && example.size <= KEPT_BYTES) return example.arrayBuffer();
  const bitmap = await createImageBitmap(example as ImageBitmapSource);
  const scale = Math.min(1, KEPT_SIDE / Math.max(bitmap.width, bitmap.height));
  const canvas = new OffscreenCanvas(Math.ceil(scale * bitmap.width), Math.ceil(scale * bitmap.height));
  const context = Object.assign(canvas.getContext('2d')!, { fillStyle: '#fff' });
  context.fillRect(0, 0, canvas.width, canvas.height);
  drawShrunk(context, bitmap, [0, 0, canvas.width, canvas.height]);
  return (await canvas.convertToBlob({ type: 'image/jpeg', quality: 0.9 })).arrayBuffer();
}

const HINTS = {
  images: 'Give files, <img>, <canvas>, <video> or ImageData, and not their addresses.',
  vectors: 'Give an array of numbers for each.',
  texts: 'Give strings, or arrays of token ids.',
};

function typeOf(example: unknown): string {
  if (typeof example === 'string') return 'texts';
  if (Array.isArray(example) || ArrayBuffer.isView(example)) return 'vectors';
  const isFrame = 'VideoFrame' in globalThis && example instanceof VideoFrame;
  return isFrame || [Blob, ImageBitmap, ImageData].some((type) => example instanceof type) ? 'images' : 'other';
}

function joinVectors(vectors: readonly ArrayLike<number>[], size: number): Float32Array {
  const data = new Float32Array(vectors.length * size);
  for (const [index, vector] of vectors.entries()) {
    if (vector.length !== size) {
      throw new InputError('examples', `example ${index} has ${vector.length} values, but the model takes ${size}`);
    }
    for (let at = 0; at < size; at++) {
      const value = vector[at]!;
      if (typeof value !== 'number' || !Number.isFinite(Math.fround(value))) {
        throw new InputError(
          'examples',
          `value ${at} of example ${index} is not a finite number`,
          'Replace missing values, and convert texts.',
        );
      }
      data[index * size + at] = value;
    }
  }
  return data;
}
