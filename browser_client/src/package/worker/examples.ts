/** Checks the examples and labels that a page gives, and converts them into a shard for a model. */
import { CheckError } from '../../schemas/checks';
import { BYTES, TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest, QuantitySpec } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { type Encoder, encodeBytes, encoderOf, encodeTexts } from '../../texts/encode';
import { targetOf, toImages } from '../../training/image_files';
import { inputShape, sizeOf } from '../../training/manifest';
import { writeImages, writeTokens, writeVectors } from '../../training/safetensors';
import { nearest } from '../../training/selection';
import type { About } from '../api';
import type { Labelled, SentExample } from './messages';
import { InputError } from './problems';

/** Largest number of examples in one call. */
const MAX_EXAMPLES = 1_000_000;
/** 1 GiB of converted examples in one call: 7,000 images of 224 × 224 pixels, or 350,000 of 32 × 32. */
const MAX_BYTES = 2 ** 30;
/** Characters of a text that are read for each token. Tokens are shorter, and encoding a whole book would take long. */
const CHARACTERS_PER_TOKEN = 64;

export const inputOf = ({ model }: Manifest): About['input'] =>
  'values' in model ? 'vectors' : 'tokens' in model ? 'texts' : 'images';

export const quantityOf = ({ model }: Manifest): QuantitySpec | null => ('values' in model ? model.quantity : null);

export class Converter {
  #encoder: Encoder | null = null;

  /** `classes` are the names of the first outputs. `read` returns a file of the manifest. */
  constructor(
    private readonly manifest: Manifest,
    private readonly classes: readonly string[],
    private readonly read: (file: Ref) => Promise<Uint8Array>,
  ) {}

  /** Return the shard of at least one example. Throws InputError. */
  async shard(examples: readonly SentExample[]): Promise<Uint8Array<ArrayBuffer>> {
    const { model } = this.manifest;
    const input = inputOf(this.manifest);
    const count = examples.length;
    const size = sizeOf(inputShape(model));
    const most = Math.min(MAX_EXAMPLES, Math.floor(MAX_BYTES / size / (input === 'images' ? 1 : 4)));
    if (count === 0) throw new InputError('examples', 'there are no examples', 'Give at least one.');
    if (count > most)
      throw new InputError('examples', `${count} examples are more than ${most}`, 'Give them in parts.');
    const wrong = examples.findIndex((example) => typeOf(example) !== input);
    if (wrong >= 0) {
      const hint = `${HINTS[input]} A single example goes into an array, too.`;
      throw new InputError('examples', `the model takes ${input}, and example ${wrong} is not one`, hint);
    }
    if ('values' in model)
      return writeVectors({ count, size, data: joinVectors(examples as ArrayLike<number>[], size) });
    if ('tokens' in model) return writeTokens(encodeTexts(examples as string[], size, await this.#encode()));
    const images = toImages(examples as ImageBitmapSource[], targetOf(this.manifest, model), false);
    return writeImages(
      await images.catch((error: unknown) => {
        throw error instanceof CheckError
          ? new InputError('examples', error.message, 'Give JPEG, PNG or WebP.')
          : error;
      }),
    );
  }

  /** Return the class index of each example. A quantity is rounded to the nearest level. Throws InputError. */
  labels({ examples, labels }: Labelled): number[] {
    const { classes } = this;
    if (labels.length !== examples.length) {
      throw new InputError('labels', `there are ${labels.length} labels for ${examples.length} examples`);
    }
    const levels = quantityOf(this.manifest) && classes.map(Number);
    const indices = new Map<unknown, number>(classes.flatMap((name, at) => [[name, at] as const, [at, at] as const]));
    return labels.map((label, at) => {
      const start = `label ${at} is ${typeof label === 'string' ? JSON.stringify(label.slice(0, 200)) : String(label)}`;
      if (levels !== null) {
        if (Number.isFinite(label)) return nearest(levels, label as number);
        throw new InputError('labels', `${start}, but the model estimates a quantity`, 'Give numbers.');
      }
      if (indices.has(label)) return indices.get(label)!;
      const known = classes
        .slice(0, 10)
        .map((name) => JSON.stringify(name))
        .join(', ');
      throw new InputError(
        'labels',
        `${start}, but the ${classes.length} classes are ${known}${classes.length > 10 ? ', …' : ''}`,
      );
    });
  }

  /** Return an encoder for the start of a text to classify, or for the end of a text to continue. */
  async #encode(): Promise<Encoder> {
    const { model, files } = this.manifest;
    const classifies = 'vocabulary' in model;
    const tokenizer = files[TOKENIZER] ?? null;
    if ((classifies ? model.vocabulary : model.classes.length) === BYTES) this.#encoder ??= encodeBytes;
    if (this.#encoder === null && tokenizer === null)
      throw new InputError('model_invalid', 'the model has no tokenizer');
    const encode = (this.#encoder ??= await encoderOf(
      new TextDecoder().decode(await this.read(tokenizer!)),
      classifies,
    ));
    if (classifies) return (text, length) => encode(text.slice(0, CHARACTERS_PER_TOKEN * length), length);
    return (text, length) => {
      const ids = encode(text.slice(-CHARACTERS_PER_TOKEN * length), Infinity);
      if (ids.length >= length) return ids.slice(-length);
      throw new InputError(
        'examples',
        `the model continues ${length} tokens, and a text has ${ids.length}`,
        'Give more text.',
      );
    };
  }
}

const HINTS = {
  images: 'Give files, <img>, <canvas>, <video> or ImageData, and not their addresses.',
  vectors: 'Give an array of numbers for each.',
  texts: 'Give strings.',
};

function typeOf(example: unknown): About['input'] | null {
  if (typeof example === 'string') return 'texts';
  if (Array.isArray(example) || ArrayBuffer.isView(example)) return 'vectors';
  const isFrame = 'VideoFrame' in globalThis && example instanceof VideoFrame;
  return isFrame || [Blob, ImageBitmap, ImageData].some((type) => example instanceof type) ? 'images' : null;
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
