/** Converts a page's texts into token ids: the start of a text to classify, or the end of a text to continue. */
import { BYTES, PADDING, TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest, TextClassifierSpec, TextSpec } from '../../schemas/generated/manifest';
import type { Ref } from '../../schemas/generated/protocol';
import { encodeBytes, type Encoder, encoderOf } from '../../texts/encode';
import { MAX_PIECES, type Pieces, piecesOf } from '../../texts/pieces';
import type { Rows } from '../../training/shards';
import { InputError } from './problems';

/** A text, or its token ids. */
export type Text = string | ArrayLike<number>;

/**
 * A text is cut to this many characters for each token that the model takes, because encoding a whole book would take
 * long. Real tokens are shorter, so enough of them remain.
 */
const CHARACTERS_PER_TOKEN = 64;
/** The same limit for all pieces of a long text together. An average over so many tokens needs less margin. */
const CHARACTERS_PER_TOKEN_OF_PIECES = 8;
/** Texts that are encoded before the page can interrupt. */
const AT_ONCE = 100;

export class Texts {
  #encoder: Encoder | null = null;

  /** `read` returns a file of the manifest. */
  constructor(
    private readonly manifest: Manifest,
    private readonly read: (file: Ref) => Promise<Uint8Array>,
  ) {}

  /**
   * Return the ids of each text, cut or padded for the model. `proceed` throws if the page cancels. Throws InputError.
   */
  async rows(texts: readonly Text[], proceed: () => Promise<void>): Promise<Rows<Int32Array>> {
    const size = this.#model.tokens;
    const data = new Int32Array(texts.length * size).fill(PADDING);
    const hasStrings = texts.some((text) => typeof text === 'string');
    const encode = hasStrings ? await this.#openEncoder() : null;
    for (const [index, text] of texts.entries()) {
      if (index % AT_ONCE === 0) await proceed();
      const ids = typeof text === 'string' ? this.#idsOf(text, encode) : this.#checked(Array.from(text), index);
      if (!this.#classifies && ids.length < size) {
        const message = `the model continues ${size} tokens, and example ${index} has ${ids.length}`;
        throw new InputError('examples', message, 'Give more text.');
      }
      data.set(this.#classifies ? ids.slice(0, size) : ids.slice(-size), index * size);
    }
    return { count: texts.length, size, data };
  }

  /** Return the pieces of each text that is too long, by its index. Only a classifier of texts has any. */
  async longOnes(texts: readonly Text[], proceed: () => Promise<void>): Promise<Map<number, Pieces>> {
    const long = new Map<number, Pieces>();
    if (!this.#classifies) return long;
    for (const [index, text] of texts.entries()) {
      if (index % AT_ONCE === 0) await proceed();
      const pieces = await this.#piecesOf(text);
      if (pieces !== null) long.set(index, pieces);
    }
    return long;
  }

  /** Return null if the model takes a text whole. Token ids are not divided, because they show no sentences. */
  async #piecesOf(text: Text): Promise<Pieces | null> {
    const { tokens } = this.#model;
    if (typeof text !== 'string') return text.length > tokens ? { texts: [], isCut: true } : null;
    const encode = (await this.#openEncoder())!;
    const fits = (part: string): boolean =>
      part.length <= CHARACTERS_PER_TOKEN * tokens && encode(part, Infinity).length <= tokens;
    if (fits(text)) return null;
    const most = MAX_PIECES * tokens * CHARACTERS_PER_TOKEN_OF_PIECES;
    const { texts, isCut } = piecesOf(text.slice(0, most), fits);
    return { texts, isCut: isCut || text.length > most };
  }

  /**
   * Encode the label for a language model, which is the text that follows an example. The result is empty if the label
   * is already the name of a token, which the caller looks up itself, or if the model has no encoder.
   */
  async idsOfLabel(label: string): Promise<readonly number[]> {
    if (this.#model.classes.includes(label)) return [];
    const encode = await this.#openEncoder();
    return encode?.(label.slice(0, CHARACTERS_PER_TOKEN), Infinity) ?? [];
  }

  get #model(): TextSpec | TextClassifierSpec {
    return this.manifest.model as TextSpec | TextClassifierSpec;
  }

  /** True for a classifier. A language model states no `vocabulary`, because its classes are its tokens. */
  get #classifies(): boolean {
    return 'vocabulary' in this.#model;
  }

  /** The number of different tokens. */
  get #vocabulary(): number {
    const model = this.#model;
    return 'vocabulary' in model ? model.vocabulary : model.classes.length;
  }

  /** Return the model's encoder, or null if only the model's author knows its tokens. */
  async #openEncoder(): Promise<Encoder | null> {
    const tokenizer = this.manifest.files[TOKENIZER];
    // Without a tokenizer, a model with 256 tokens is taken to read bytes.
    if (!tokenizer) return this.#vocabulary === BYTES ? encodeBytes : null;
    if (this.#encoder === null) {
      const json = new TextDecoder().decode(await this.read(tokenizer));
      // Only a classifier gets the special tokens that mark the start and the end of a text.
      this.#encoder = await encoderOf(json, this.#classifies);
    }
    return this.#encoder;
  }

  /**
   * Encode the start of a text to classify, or the end of one to continue. An encoder's limit cuts off the end, so the
   * latter gets no limit, and `rows` takes its last tokens.
   */
  #idsOf(text: string, encode: Encoder | null): readonly number[] {
    if (encode === null) {
      const hint = 'Give arrays of token ids, or build the model with `fedbus.Text(..., tokenizer=FILE)`.';
      throw new InputError('examples', 'the model has no tokenizer, and its tokens are not bytes', hint);
    }
    const { tokens } = this.#model;
    const most = CHARACTERS_PER_TOKEN * tokens;
    return this.#classifies ? encode(text.slice(0, most), tokens) : encode(text.slice(-most), Infinity);
  }

  #checked(ids: readonly number[], index: number): readonly number[] {
    const count = this.#vocabulary;
    const position = ids.findIndex((id) => !(Number.isInteger(id) && id >= 0 && id < count));
    if (position < 0) return ids;
    const message = `value ${position} of example ${index} is not a token id from 0 to ${count - 1}`;
    throw new InputError('examples', message, 'Give a string, or its token ids without padding.');
  }
}
