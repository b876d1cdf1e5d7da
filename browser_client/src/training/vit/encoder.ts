/**
 * Computes the frozen layers of a Vision Transformer, as `Encoder` in artifacts/building/step/encoders.py does.
 *
 * The tokens of all images are the rows of one matrix. An image's result depends neither on the other images nor on the
 * number of threads.
 *
 * This module only computes addresses, in bytes, and calls the kernels that kernels.ts describes. In the methods,
 * `first` and `count` select rows. The plain numbers in `shared`, `scratch` and `weights` are addresses.
 */
import { BLOCK, type Kernels, NO_BIAS, PANEL, PANEL_BLOCK, type Products, ROW_BLOCK, TILE } from './kernels';
import { type Layout, type Linear, MAX_QUERIES, MAX_ROWS, roundedUp, type Rows } from './layout';

/** Work whose parts can run at the same time, after all parts of the stage before it. */
export interface Stage {
  readonly parts: number;
  run(part: number): void;
}

/** A pass keeps one of this many patches of an image. */
export type Thinning = 1 | 2 | 4;

/** For each thinning, whether it keeps the patch in a row and column. */
const KEEPS_PATCH: Record<Thinning, (row: number, column: number) => boolean> = {
  1: () => true,
  // These are the white squares of a chessboard.
  2: (row, column) => (row + column) % 2 === 0,
  4: (row, column) => row % 2 === 0 && column % 2 === 0,
};

/** A forward pass over this many images. */
export interface Pass {
  readonly images: number;
  readonly thinning: Thinning;
  /** The names of the kernels that multiply fastest on this device, for quantized and for float32 values. */
  readonly products: Products;
}

type Layer = Layout['weights']['layers'][number];

const FLOAT_BYTES = 4;
/** A stride that stays on one row. As the source of `copyRows`, this row is repeated. */
const SAME_ROW = 0;

const rowsFrom = ({ address, stride }: Rows, row: number): Rows => ({ address: address + row * stride, stride });
const tilesOf = (rows: number): number => Math.ceil(rows / TILE);

/** One thread's share of a forward pass. */
export class Encoder {
  readonly #floats: Float32Array;
  readonly #scratch: Layout['scratch'][number];
  /**
   * The tokens of an image that the pass uses, as `kept_tokens` in artifacts/engines/thinned.py returns them. The
   * class token comes first if there is one, and then a token for each patch.
   */
  readonly #keptTokens: number[];

  constructor(
    private readonly layout: Layout,
    memory: WebAssembly.Memory,
    private readonly kernels: Kernels,
    private readonly pass: Pass,
    thread: number,
  ) {
    this.#floats = new Float32Array(memory.buffer);
    this.#scratch = layout.scratch[thread]!;
    const { tokens, classTokens, columns } = layout.sizes;
    this.#keptTokens = classTokens ? [0] : [];
    for (let patch = 0; patch < tokens - classTokens; patch++) {
      const row = Math.floor(patch / columns);
      if (KEEPS_PATCH[pass.thinning](row, patch % columns)) this.#keptTokens.push(classTokens + patch);
    }
  }

  /**
   * Return the stages that turn the shared pixels into the shared features. Attention needs the keys and values of all
   * tokens of an image, so it is a stage of its own, divided by image and head. All work between two attentions treats
   * each row by itself, and is one stage that is divided into groups of rows.
   */
  *stages(): Iterable<Stage> {
    const { sizes, weights, shared, scratch } = this.layout;
    const { heads } = sizes;
    const { images } = this.pass;
    const tokensPerImage = this.#keptTokens.length;
    const rows = images * tokensPerImage;
    // A group has at most `MAX_ROWS` rows, which fit into a thread's scratch. The number of groups is a multiple of the
    // number of threads (`scratch.length`), so that none is left without work.
    const groups = roundedUp(rows / MAX_ROWS, scratch.length);
    const groupRows = roundedUp(rows / groups, TILE);
    /** Return a stage that does `work` for groups of rows, and computes their queries, keys and values for a layer. */
    const stageBefore = (next: Layer | undefined, work: (first: number, count: number) => void): Stage => ({
      parts: Math.ceil(rows / groupRows),
      run: (part) => {
        const first = part * groupRows;
        const count = Math.min(groupRows, rows - part * groupRows);
        work(first, count);
        if (next) this.#prepareAttention(next, first, count);
      },
    });
    yield stageBefore(weights.layers[0], (first, count) => this.#embed(first, count));
    for (const [index, layer] of weights.layers.entries()) {
      const isWhole = this.#needsAllTokens(layer);
      const queries = isWhole ? tokensPerImage : 1;
      yield { parts: images * heads, run: (part) => this.#attend(Math.floor(part / heads), part % heads, queries) };
      if (isWhole) {
        yield stageBefore(weights.layers[index + 1], (first, count) =>
          this.#finishLayer(layer, first, count, rowsFrom(shared.tokens, first)),
        );
      }
    }
    const takesMean = sizes.pooling === 'class_and_mean';
    yield { parts: images, run: (image) => (takesMean ? this.#poolWithMean(image) : this.#poolFirstToken(image)) };
  }

  /** Return whether a layer computes all tokens. The last one skips those that the features do not depend on. */
  #needsAllTokens(layer: Layer): boolean {
    const { sizes, weights } = this.layout;
    return layer !== weights.layers.at(-1) || sizes.pooling === 'class_and_mean';
  }

  /** Finish the last layer for an image's first token alone, and write the features. */
  #poolFirstToken(image: number): void {
    const { sizes, weights, shared } = this.layout;
    const row = image * this.#keptTokens.length;
    const bytes = FLOAT_BYTES * sizes.width;
    // Kernels write whole tiles, whose other rows could belong to the next image and so to another thread. The token is
    // therefore finished in a tile of this thread.
    const token = this.#scratch.firstToken;
    if (sizes.pooling === 'attention') {
      // The result of the attention replaces the token.
      this.#floatsAt(token.address, TILE * sizes.width).fill(0);
    } else {
      this.kernels.copyRows(rowsFrom(shared.tokens, row).address, SAME_ROW, TILE, bytes, token.address, token.stride);
    }
    this.#finishLayer(weights.layers.at(-1)!, row, /* count */ 1, token);
    this.#normalizeLast(token.address, shared.features + bytes * image);
  }

  /** Write an image's class token and the mean of its other tokens as the features. */
  #poolWithMean(image: number): void {
    const { sizes, shared } = this.layout;
    const { normalized } = this.#scratch;
    const patches = this.#keptTokens.length - 1;
    const tokens = rowsFrom(shared.tokens, image * this.#keptTokens.length);
    const bytes = FLOAT_BYTES * sizes.width;
    const features = shared.features + FLOAT_BYTES * sizes.features * image;
    this.#normalizeLast(tokens.address, features);
    const mean = this.#floatsAt(features + bytes, sizes.width).fill(0);
    for (let row = 1; row <= patches; row++) {
      this.#normalizeLast(rowsFrom(tokens, row).address, normalized);
      this.kernels.addRows(normalized, /* count */ 1, bytes, features + bytes, SAME_ROW);
    }
    mean.set(mean.map((sum) => sum / patches));
  }

  /** Copy a token through the final norm, if the model has one. */
  #normalizeLast(from: number, to: number): void {
    const { sizes, weights } = this.layout;
    const bytes = FLOAT_BYTES * sizes.width;
    if (weights.norm === null) this.kernels.copyRows(from, SAME_ROW, /* count */ 1, bytes, to, SAME_ROW);
    else this.kernels.normalize(from, bytes, weights.norm, sizes.epsilon, to);
  }

  #floatsAt(address: number, count: number): Float32Array {
    return this.#floats.subarray(address / FLOAT_BYTES, address / FLOAT_BYTES + count);
  }

  /** Compute tokens from their patches and positions. */
  #embed(first: number, count: number): void {
    const { sizes, weights, shared } = this.layout;
    const inputs = sizes.channels * sizes.patch ** 2;
    const patches = { address: this.#scratch.patches, stride: FLOAT_BYTES * inputs };
    for (let row = 0; row < count; row++) this.#copyPatch(first + row, rowsFrom(patches, row).address / FLOAT_BYTES);
    this.#multiplyFloats(patches, count, inputs, weights.patches, sizes.width, rowsFrom(shared.tokens, first));
    for (let row = first; row < first + count; row++) {
      const position = weights.positions + FLOAT_BYTES * sizes.width * this.#keptTokens[row % this.#keptTokens.length]!;
      const token = rowsFrom(shared.tokens, row).address;
      this.kernels.addRows(position, /* count */ 1, FLOAT_BYTES * sizes.width, token, SAME_ROW);
    }
  }

  /** Copy the pixels of a row's patch to `to`, an index in `#floats` and not an address. A class token gets zeros. */
  #copyPatch(row: number, to: number): void {
    const { classTokens, columns, patch, channels, imageHeight, imageWidth } = this.layout.sizes;
    const tokensPerImage = this.#keptTokens.length;
    const floats = this.#floats;
    const image = Math.floor(row / tokensPerImage);
    const patchIndex = this.#keptTokens[row % tokensPerImage]! - classTokens;
    if (patchIndex < 0) return void floats.fill(0, to, to + channels * patch ** 2);
    const top = Math.floor(patchIndex / columns) * patch;
    const left = (patchIndex % columns) * patch;
    // Pixels are stored as [image, channel, y, x]. A plane is one channel of one image.
    for (let plane = image * channels; plane < (image + 1) * channels; plane++) {
      for (let y = top; y < top + patch; y++) {
        const start = this.layout.shared.pixels / FLOAT_BYTES + (plane * imageHeight + y) * imageWidth + left;
        for (let x = 0; x < patch; x++) floats[to++] = floats[start + x]!;
      }
    }
  }

  /** Compute the queries, keys and values of rows. The last layer may need only each image's first query. */
  #prepareAttention(layer: Layer, first: number, count: number): void {
    const { sizes, shared } = this.layout;
    const headWidth = sizes.width / sizes.heads;
    /** Write the outputs of `layer.qkv` from `start` on to their heads, for the rows that were quantized last. */
    const write = (heads: Rows[], start: number, row: number, rows: number): void => {
      for (const [head, to] of heads.entries()) {
        this.#writeLinear(layer.qkv, start + head * headWidth, headWidth, rows, rowsFrom(to, row));
      }
    };
    this.#quantize(rowsFrom(shared.tokens, first), count, layer.attentionNorm);
    write([...shared.keys, ...shared.values], sizes.width, first, count);
    if (this.#needsAllTokens(layer)) return write(shared.queries, 0, first, count);
    const tokensPerImage = this.#keptTokens.length;
    for (let row = roundedUp(first, tokensPerImage); row < first + count; row += tokensPerImage) {
      // A tile that began at the first token could reach into the rows of another thread.
      const tileStart = row - (row % TILE);
      this.#quantize(rowsFrom(shared.tokens, tileStart), TILE, layer.attentionNorm);
      write(shared.queries, 0, tileStart, TILE);
    }
  }

  /** Compute one head of attention for the first `queries` tokens of an image. */
  #attend(image: number, head: number, queries: number): void {
    const { kernels } = this;
    const { sizes, shared } = this.layout;
    const tokensPerImage = this.#keptTokens.length;
    const { keys, values, factors } = this.#scratch;
    const headWidth = sizes.width / sizes.heads;
    const headBytes = FLOAT_BYTES * headWidth;
    const ofHead = (heads: Rows[]): Rows => rowsFrom(heads[head]!, image * tokensPerImage);
    const attended = rowsFrom(shared.attended, image * tokensPerImage);
    const scores = { address: this.#scratch.scores, stride: FLOAT_BYTES * roundedUp(tokensPerImage, PANEL) };
    const mixed = { address: this.#scratch.mixed, stride: headBytes };
    // Keys and values are rearranged as panels.
    kernels.transposeToPanels(ofHead(shared.keys).address, headBytes, tokensPerImage, headBytes, keys);
    for (let column = 0; column < headWidth; column += PANEL) {
      const source = ofHead(shared.values).address + FLOAT_BYTES * column;
      const panel = values + FLOAT_BYTES * column * tokensPerImage;
      kernels.copyRows(source, headBytes, tokensPerImage, FLOAT_BYTES * PANEL, panel, FLOAT_BYTES * PANEL);
    }
    // Compute softmax(Q Kᵀ / √headWidth) V. `exponentials` leaves out the division of the softmax, and writes the
    // inverse of each row's sum into `factors`. `scaleRows` applies those after the product with V.
    for (let first = 0; first < queries; first += MAX_QUERIES) {
      const count = Math.min(MAX_QUERIES, queries - first);
      this.#multiplyFloats(rowsFrom(ofHead(shared.queries), first), count, headWidth, keys, tokensPerImage, scores);
      kernels.exponentials(scores.address, count, scores.stride, tokensPerImage, 1 / Math.sqrt(headWidth), factors);
      this.#multiplyFloats(scores, count, tokensPerImage, values, headWidth, mixed);
      const to = rowsFrom(attended, first).address + head * headBytes;
      kernels.scaleRows(mixed.address, factors, count, headBytes, to, attended.stride);
    }
  }

  /** Add the results of a layer's attention and of its MLP to the tokens of the rows from `first` on. */
  #finishLayer({ out, mlpNorm, up, down }: Layer, first: number, count: number, tokens: Rows): void {
    const { quantized, hiddenBlock, hidden } = this.#scratch;
    this.#quantize(rowsFrom(this.layout.shared.attended, first), count, /* norm */ null);
    this.#addLinear(out, quantized, count, tokens);
    this.#quantize(tokens, count, mlpNorm);
    // Only one block of the hidden layer exists as float32 at a time, so it stays in the cache.
    for (let block = 0; block < down.blocks; block++) {
      this.#writeLinear(up, block * BLOCK, BLOCK, count, { address: hiddenBlock, stride: FLOAT_BYTES * BLOCK });
      this.kernels.gelu(hiddenBlock, FLOAT_BYTES * BLOCK * count);
      // `hidden` has the first block of all rows, then the second, as `#quantize` describes.
      const quantizedBlock = hidden + block * roundedUp(count, TILE) * ROW_BLOCK;
      this.kernels.quantize(hiddenBlock, count, quantizedBlock, ROW_BLOCK);
    }
    this.#addLinear(down, hidden, count, tokens);
  }

  /** Write rows into `scratch.quantized`, after a layer norm if its address is given. */
  #quantize({ address, stride }: Rows, count: number, norm: number | null): void {
    const { width, epsilon } = this.layout.sizes;
    const { normalized, quantized } = this.#scratch;
    const blocks = Math.ceil(width / BLOCK);
    // Quantized values are stored block by block: the first block of all rows, then the second. Together with its
    // scale, a block takes `ROW_BLOCK` bytes in a row, and `PANEL_BLOCK` bytes in a panel of weights.
    const blockStride = roundedUp(count, TILE) * ROW_BLOCK;
    for (let row = 0; row < count; row++, address += stride) {
      if (norm !== null) this.kernels.normalize(address, FLOAT_BYTES * width, norm, epsilon, normalized);
      this.kernels.quantize(norm === null ? address : normalized, blocks, quantized + row * ROW_BLOCK, blockStride);
    }
  }

  /** Write this many `outputs` of a linear layer, from `start` on, for the rows in `scratch.quantized`. */
  #writeLinear({ panels, blocks, bias }: Linear, start: number, outputs: number, count: number, to: Rows): void {
    const multiply = this.kernels[this.pass.products.integers];
    for (let column = start; column < start + outputs; column += PANEL) {
      const panel = panels + (column / PANEL) * blocks * PANEL_BLOCK;
      const out = to.address + FLOAT_BYTES * (column - start);
      multiply(this.#scratch.quantized, tilesOf(count), blocks, panel, out, to.stride, bias + FLOAT_BYTES * column);
    }
  }

  /** Apply a linear layer to the quantized rows at the address `rows`, and add the result to `to` as a residual. */
  #addLinear({ panels, blocks, bias, outputs }: Linear, rows: number, count: number, to: Rows): void {
    const multiply = this.kernels[this.pass.products.integers];
    this.kernels.addRows(bias, count, FLOAT_BYTES * outputs, to.address, to.stride);
    for (let column = 0; column < outputs; column += PANEL, panels += blocks * PANEL_BLOCK) {
      multiply(rows, tilesOf(count), blocks, panels, to.address + FLOAT_BYTES * column, to.stride, NO_BIAS);
    }
  }

  /** Write the product of rows [count, inputs] and float32 panels [inputs, outputs]. */
  #multiplyFloats(
    { address, stride }: Rows,
    count: number,
    inputs: number,
    panels: number,
    outputs: number,
    to: Rows,
  ): void {
    const multiply = this.kernels[this.pass.products.floats];
    for (let column = 0; column < outputs; column += PANEL) {
      multiply(
        address,
        stride,
        tilesOf(count),
        inputs,
        panels + FLOAT_BYTES * column * inputs,
        to.address + FLOAT_BYTES * column,
        to.stride,
      );
    }
  }
}
