/**
 * Computes the frozen layers of a Vision Transformer, as `features_of` in artifacts/building/step/vit.py does.
 *
 * The tokens of all images are the rows of one matrix. An image's result depends neither on the other images nor on the
 * number of threads.
 */
import { BLOCK, type Kernels, PANEL, PANEL_BLOCK, type Products, ROW_BLOCK, TILE } from './kernels';
import { type Layout, type Linear, MAX_ROWS, roundedUp, type Rows } from './layout';

/** Work whose parts can run at the same time, after all parts of the stage before it. */
export interface Stage {
  readonly parts: number;
  run(part: number): void;
}

/** A forward pass over so many images. If it `isThinned`, it skips every second patch. */
export interface Pass {
  readonly images: number;
  readonly isThinned: boolean;
  readonly products: Products;
}

type Layer = Layout['weights']['layers'][number];

const from = ({ at, stride }: Rows, row: number): Rows => ({ at: at + row * stride, stride });
const tilesOf = (rows: number): number => Math.ceil(rows / TILE);

/** One thread's share of a forward pass. */
export class Encoder {
  readonly #floats: Float32Array;
  readonly #scratch: Layout['scratch'][number];
  /** The tokens of an image that the pass uses, as `kept_tokens` in artifacts/engines/thinned.py returns them. */
  readonly #kept = [0];

  constructor(
    private readonly layout: Layout,
    memory: WebAssembly.Memory,
    private readonly kernels: Kernels,
    private readonly pass: Pass,
    thread: number,
  ) {
    this.#floats = new Float32Array(memory.buffer);
    this.#scratch = layout.scratch[thread]!;
    const { tokens, columns } = layout.sizes;
    for (let patch = 0; patch < tokens - 1; patch++) {
      if (!pass.isThinned || (Math.floor(patch / columns) + (patch % columns)) % 2 === 0) this.#kept.push(1 + patch);
    }
  }

  /** Return the stages that turn the shared pixels into the shared features. */
  *stages(): Iterable<Stage> {
    const { sizes, weights, shared, scratch } = this.layout;
    const [{ heads, width }, { images }, tokens] = [sizes, this.pass, this.#kept.length];
    const rows = images * tokens;
    const size = roundedUp(rows / roundedUp(rows / MAX_ROWS, scratch.length), TILE);
    /** Return a stage that does `work` for groups of rows, and computes their queries, keys and values for a layer. */
    const before = (next: Layer, work: (first: number, count: number) => void): Stage => ({
      parts: Math.ceil(rows / size),
      run: (part) => {
        const [first, count] = [part * size, Math.min(size, rows - part * size)];
        work(first, count);
        this.#quantize(from(shared.tokens, first), count, next.attentionNorm);
        this.#write(next.qkv, 0, 3 * width, count, from(shared.qkv, first));
      },
    });
    yield before(weights.layers[0]!, (first, count) => this.#embed(first, count));
    for (const [index, layer] of weights.layers.entries()) {
      const next = weights.layers[index + 1];
      // The head reads only the class token, so the last layer skips the others.
      const queries = next ? tokens : 1;
      yield { parts: images * heads, run: (part) => this.#attend(Math.floor(part / heads), part % heads, queries) };
      if (next)
        yield before(next, (first, count) => this.#finishLayer(layer, first, count, from(shared.tokens, first)));
    }
    yield {
      parts: images,
      run: (image) => {
        // The other rows of its tile could belong to the next image.
        const token = this.#scratch.classToken;
        this.kernels.copyRows(from(shared.tokens, image * tokens).at, 0, TILE, 4 * width, token.at, token.stride);
        this.#finishLayer(weights.layers.at(-1)!, image * tokens, 1, token);
        this.kernels.normalize(token.at, 4 * width, weights.norm, sizes.epsilon, shared.features + 4 * width * image);
      },
    };
  }

  /** Compute tokens from their patches and positions. */
  #embed(first: number, count: number): void {
    const { sizes, weights, shared } = this.layout;
    const inputs = sizes.channels * sizes.patch ** 2;
    const patches = { at: this.#scratch.patches, stride: 4 * inputs };
    for (let row = 0; row < count; row++) this.#copyPatch(first + row, from(patches, row).at / 4);
    this.#multiplyFloats(patches, count, inputs, weights.patches, sizes.width, from(shared.tokens, first));
    for (let row = first; row < first + count; row++) {
      const position = weights.positions + 4 * sizes.width * this.#kept[row % this.#kept.length]!;
      this.kernels.addRows(position, 1, 4 * sizes.width, from(shared.tokens, row).at, 0);
    }
  }

  /** Copy the pixels of a row's patch to an index in memory. A class token gets zeros. */
  #copyPatch(row: number, to: number): void {
    const { columns, patch, channels, imageHeight, imageWidth } = this.layout.sizes;
    const tokens = this.#kept.length;
    const [floats, image, place] = [this.#floats, Math.floor(row / tokens), this.#kept[row % tokens]! - 1];
    if (place < 0) return void floats.fill(0, to, to + channels * patch ** 2);
    const [top, left] = [Math.floor(place / columns) * patch, (place % columns) * patch];
    for (let plane = image * channels; plane < (image + 1) * channels; plane++) {
      for (let y = top; y < top + patch; y++) {
        const start = this.layout.shared.pixels / 4 + (plane * imageHeight + y) * imageWidth + left;
        for (let x = 0; x < patch; x++) floats[to++] = floats[start + x]!;
      }
    }
  }

  /** Compute one head of attention for the first `queries` tokens of an image. */
  #attend(image: number, head: number, queries: number): void {
    const { kernels, layout } = this;
    const [{ width, heads }, tokens] = [layout.sizes, this.#kept.length];
    const { keys, values, factors } = this.#scratch;
    const size = width / heads;
    const ofHead = ({ at, stride }: Rows): Rows => from({ at: at + 4 * size * head, stride }, image * tokens);
    const [qkv, attended] = [ofHead(layout.shared.qkv), ofHead(layout.shared.attended)];
    const scores = { at: this.#scratch.scores, stride: 4 * roundedUp(tokens, PANEL) };
    const mixed = { at: this.#scratch.mixed, stride: 4 * size };
    kernels.transposeToPanels(qkv.at + 4 * width, qkv.stride, tokens, 4 * size, keys);
    for (let column = 0; column < size; column += PANEL) {
      const [source, panel] = [qkv.at + 4 * (2 * width + column), values + 4 * column * tokens];
      kernels.copyRows(source, qkv.stride, tokens, 4 * PANEL, panel, 4 * PANEL);
    }
    for (let first = 0; first < queries; first += MAX_ROWS) {
      const count = Math.min(MAX_ROWS, queries - first);
      this.#multiplyFloats(from(qkv, first), count, size, keys, tokens, scores);
      kernels.exponentials(scores.at, count, scores.stride, tokens, 1 / Math.sqrt(size), factors);
      this.#multiplyFloats(scores, count, tokens, values, size, mixed);
      kernels.scaleRows(mixed.at, factors, count, mixed.stride, from(attended, first).at, attended.stride);
    }
  }

  /** Add the results of a layer's attention and of its MLP to the tokens of the rows from `first` on. */
  #finishLayer({ out, mlpNorm, up, down }: Layer, first: number, count: number, tokens: Rows): void {
    const { quantized, hiddenBlock, hidden } = this.#scratch;
    this.#quantize(from(this.layout.shared.attended, first), count, null);
    this.#add(out, quantized, count, tokens);
    this.#quantize(tokens, count, mlpNorm);
    // Only one block of the hidden layer exists as float32 at a time, so it stays in the cache.
    for (let block = 0; block < down.blocks; block++) {
      this.#write(up, block * BLOCK, BLOCK, count, { at: hiddenBlock, stride: 4 * BLOCK });
      this.kernels.gelu(hiddenBlock, 4 * BLOCK * count);
      this.kernels.quantize(hiddenBlock, count, hidden + block * roundedUp(count, TILE) * ROW_BLOCK, ROW_BLOCK);
    }
    this.#add(down, hidden, count, tokens);
  }

  /** Write rows into `scratch.quantized`, after a layer norm if its address is given. */
  #quantize({ at, stride }: Rows, count: number, norm: number | null): void {
    const { width, epsilon } = this.layout.sizes;
    const { normalized, quantized } = this.#scratch;
    const [blocks, blockStride] = [Math.ceil(width / BLOCK), roundedUp(count, TILE) * ROW_BLOCK];
    for (let row = 0; row < count; row++, at += stride) {
      if (norm !== null) this.kernels.normalize(at, 4 * width, norm, epsilon, normalized);
      this.kernels.quantize(norm === null ? at : normalized, blocks, quantized + row * ROW_BLOCK, blockStride);
    }
  }

  /** Write so many `outputs` of a linear layer, from `start` on, for the rows in `scratch.quantized`. */
  #write({ panels, blocks, bias }: Linear, start: number, outputs: number, count: number, to: Rows): void {
    for (let column = start; column < start + outputs; column += PANEL) {
      const [panel, out] = [panels + (column / PANEL) * blocks * PANEL_BLOCK, to.at + 4 * (column - start)];
      this.kernels.copyRows(bias + 4 * column, 0, count, 4 * PANEL, out, to.stride);
      this.kernels[this.pass.products.integers](this.#scratch.quantized, tilesOf(count), blocks, panel, out, to.stride);
    }
  }

  /** Add all outputs of a linear layer for quantized rows. */
  #add({ panels, blocks, bias, outputs }: Linear, rows: number, count: number, to: Rows): void {
    this.kernels.addRows(bias, count, 4 * outputs, to.at, to.stride);
    for (let column = 0; column < outputs; column += PANEL, panels += blocks * PANEL_BLOCK) {
      this.kernels[this.pass.products.integers](rows, tilesOf(count), blocks, panels, to.at + 4 * column, to.stride);
    }
  }

  #multiplyFloats(
    { at, stride }: Rows,
    count: number,
    inputs: number,
    panels: number,
    outputs: number,
    to: Rows,
  ): void {
    const multiply = this.kernels[this.pass.products.floats];
    for (let column = 0; column < outputs; column += PANEL) {
      multiply(at, stride, tilesOf(count), inputs, panels + 4 * column * inputs, to.at + 4 * column, to.stride);
    }
  }
}
