/**
 * Places the weights and activations of a Vision Transformer in one WebAssembly memory. Addresses and sizes are in
 * bytes. Arrays are padded to whole tiles, panels and blocks.
 *
 * The memory contains, in this order: room for timing the kernels, the file of `weights` as it is, the activations that
 * all threads use (`shared`), the `scratch` of each thread, and the threads' `counters`.
 */
import { CheckError, integer, literal, real, record, withDefault } from '../../schemas/checks';
import type { Manifest } from '../../schemas/generated/manifest';
import { inputShape } from '../manifest';
import { forwardBatch } from '../memory';
import { locateTensors } from '../safetensors';
import { BLOCK, PANEL, PANEL_BLOCK, ROW_BLOCK, TILE } from './kernels';
import { TIMER_BYTES } from './product_timer';

/**
 * Largest number of tokens that a thread passes through a layer at a time. It reads all of the layer's weights for each
 * such group, so 64 rows are a tenth slower. Larger groups would leave too few parts for the threads to share.
 */
export const MAX_ROWS = 200;
/** Largest number of queries that attend at a time. Their scores stay in the cache. */
export const MAX_QUERIES = 100;
/**
 * Bytes of a cache line. Arrays are aligned to it. Rows are padded by one line, so that they map to different cache
 * sets.
 */
const LINE = 64;
const FLOAT_BYTES = 4;

/**
 * Validates the fields of a ViT's configuration that are needed, each with its least and largest value. For other
 * encoders, the build writes the same fields, and the `pooling` of artifacts/building/step/encoders.py.
 */
const Config = record({
  hidden_size: integer(PANEL, 2 ** 14),
  intermediate_size: integer(1, 2 ** 16),
  num_attention_heads: integer(1),
  num_hidden_layers: integer(1, 256),
  patch_size: integer(1),
  layer_norm_eps: real,
  pooling: withDefault(literal('class', 'class_and_mean', 'attention'), 'class'),
});

export const roundedUp = (count: number, unit: number): number => Math.ceil(count / unit) * unit;

/** A quantized matrix, with the addresses of its panels and its bias. Its inputs are divided into `blocks` blocks. */
export interface Linear {
  readonly outputs: number;
  readonly blocks: number;
  readonly panels: number;
  readonly bias: number;
}

/** Rows of float32: the address of the first, and the bytes from one to the next. */
export interface Rows {
  readonly address: number;
  readonly stride: number;
}

export type Layout = ReturnType<typeof layOutMemory>['layout'];

/**
 * Return the model's dimensions. `width` is the length of a token, `hidden` the padded width of the MLP, `patch` the
 * side of a patch in pixels, and `columns` the number of patches across an image. `classTokens` is 1 or 0, and
 * `features` the length of an image's result.
 */
function sizesOf(manifest: Manifest) {
  const key = manifest.base?.encoder ? 'encoder' : 'config';
  const config = Config(manifest.base?.[key], `manifest.base.${key}`);
  const { hidden_size: width, num_attention_heads: heads, patch_size: patch, pooling } = config;
  const [channels = 0, imageHeight = 0, imageWidth = 0] = inputShape(manifest.model);
  const columns = Math.floor(imageWidth / patch);
  const classTokens = pooling === 'attention' ? 0 : 1;
  const tokens = classTokens + Math.floor(imageHeight / patch) * columns;
  // Each attention head must consist of whole panels.
  if (width % (PANEL * heads) !== 0) throw new CheckError('manifest: the kernels do not fit this ViT');
  const hidden = roundedUp(config.intermediate_size, BLOCK);
  const { num_hidden_layers: layers, layer_norm_eps: epsilon } = config;
  const features = pooling === 'class_and_mean' ? 2 * width : width;
  const ofImage = { tokens, classTokens, columns, patch, channels, imageHeight, imageWidth };
  return { width, heads, hidden, layers, epsilon, pooling, features, ...ofImage };
}

/**
 * Return the sizes and addresses for this many threads, and the file's `contents` that belong at `weights.address`.
 * `artifacts/encoders/panels.py` describes the file. Throws CheckError if it does not fit the manifest.
 */
export function layOutMemory(manifest: Manifest, file: Uint8Array<ArrayBuffer>, threads: number) {
  const sizes = sizesOf(manifest);
  const { width, heads, hidden, tokens, patch, channels } = sizes;
  // The most images in one forward pass.
  const images = forwardBatch(manifest);
  const patchValues = channels * patch ** 2;
  const headBytes = (FLOAT_BYTES * width) / heads;
  // The start of the memory is reserved for timing the variants of the kernels.
  let end = TIMER_BYTES;
  /** Reserve the next bytes, and return their address. */
  const reserve = (bytes: number): number => {
    const start = end;
    end += roundedUp(bytes, LINE);
    return start;
  };

  const { contents, offsetOf } = locateTensors(file);
  const address = reserve(contents.length);
  const addressOfFloats = (name: string, ...shape: number[]): number => address + offsetOf(name, 'F32', shape);
  const linear = (name: string, outputs: number, inputs: number): Linear => {
    const blocks = Math.ceil(inputs / BLOCK);
    const panels = address + offsetOf(name, 'U8', [outputs / PANEL, blocks, PANEL_BLOCK]);
    return { outputs, blocks, panels, bias: addressOfFloats(`${name}.bias`, outputs) };
  };
  // `patches` embeds a patch, and is stored in float32 panels. A layer norm has two rows, its scale and its
  // bias. `out` projects the result of the attention, and `up` and `down` are the two matrices of the MLP.
  const weights = {
    address,
    patches: addressOfFloats('patches', width / PANEL, patchValues, PANEL),
    positions: addressOfFloats('positions', tokens, width),
    layers: Array.from({ length: sizes.layers }, (_, layer) => ({
      attentionNorm: addressOfFloats(`${layer}.attention_norm`, 2, width),
      qkv: linear(`${layer}.qkv`, 3 * width, width),
      out: linear(`${layer}.out`, width, width),
      mlpNorm: addressOfFloats(`${layer}.mlp_norm`, 2, width),
      up: linear(`${layer}.up`, hidden, width),
      down: linear(`${layer}.down`, width, hidden),
    })),
    norm: sizes.pooling === 'attention' ? null : addressOfFloats('norm', 2, width),
  };

  // Reserve a row for each token of each image. Kernels read whole blocks and write whole tiles, so rows are padded
  // with zeros, and a spare tile follows the last one.
  const rowCount = images * tokens + TILE;
  const rows = (values: number): Rows => {
    const stride = FLOAT_BYTES * roundedUp(values, BLOCK) + LINE;
    return { address: reserve(rowCount * stride), stride };
  };
  const rowsOfHeads = (): Rows[] =>
    Array.from({ length: heads }, () => ({ address: reserve(rowCount * headBytes), stride: headBytes }));
  // All threads work on these arrays, on different rows. Each attention head has its own queries, keys and values, so
  // that it reads consecutive memory. `attended` is the output of the attention, and `features` the result for each
  // image.
  const shared = {
    pixels: reserve(FLOAT_BYTES * images * channels * sizes.imageHeight * sizes.imageWidth),
    tokens: rows(width),
    queries: rowsOfHeads(),
    keys: rowsOfHeads(),
    values: rowsOfHeads(),
    attended: rows(width),
    features: reserve(FLOAT_BYTES * images * sizes.features),
  };
  const scratch = Array.from({ length: threads }, () => ({
    // The last layer may finish only an image's first token, in a tile of its own.
    firstToken: { address: reserve(FLOAT_BYTES * TILE * width), stride: FLOAT_BYTES * width },
    patches: reserve(FLOAT_BYTES * MAX_ROWS * patchValues),
    // The input of a linear layer: one row after the layer norm, and all rows after quantization.
    normalized: reserve(FLOAT_BYTES * roundedUp(width, BLOCK)),
    quantized: reserve(MAX_ROWS * Math.ceil(width / BLOCK) * ROW_BLOCK),
    // The MLP's hidden layer: one block as float32, and all blocks quantized.
    hiddenBlock: reserve(FLOAT_BYTES * MAX_ROWS * BLOCK),
    hidden: reserve(MAX_ROWS * (hidden / BLOCK) * ROW_BLOCK),
    // One attention head. `mixed` is `scores` times `values`, and `factors` normalise the softmax of each row
    // afterwards.
    keys: reserve(roundedUp(tokens, PANEL) * headBytes),
    values: reserve(tokens * headBytes),
    scores: reserve(FLOAT_BYTES * MAX_QUERIES * roundedUp(tokens, PANEL)),
    factors: reserve(FLOAT_BYTES * MAX_QUERIES),
    mixed: reserve(MAX_QUERIES * headBytes),
  }));
  const counters = reserve(LINE);
  return { layout: { sizes, weights, shared, scratch, counters, bytes: end }, contents };
}
