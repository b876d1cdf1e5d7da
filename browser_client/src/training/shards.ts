/**
 * The format of shards. A shard has no labels, and is a safetensors file with a single tensor: `images`, `vectors` or
 * `tokens`. Its first axis counts the examples.
 */
import { bytesOf } from '../schemas/bytes';
import { type DataType, findTensor, readHeader, writeFile } from './safetensors';

/** Images [count, height, width, channels], row-major. */
export interface Images {
  readonly count: number;
  readonly height: number;
  readonly width: number;
  readonly channels: number;
  readonly data: Uint8Array<ArrayBuffer>;
}

/** Return the images from `start` to before `end`. They share their pixels with `images`. */
export function sliceImages(images: Images, start: number, end: number): Images {
  const size = images.height * images.width * images.channels;
  return { ...images, count: end - start, data: images.data.subarray(start * size, end * size) };
}

/** Return image `index` [height, width, channels] without copying it. */
export const imageAt = (images: Images, index: number): Uint8Array<ArrayBuffer> =>
  sliceImages(images, index, index + 1).data;

/** Numbers [count, size], row-major. */
export interface Rows<Data> {
  readonly count: number;
  readonly size: number;
  readonly data: Data;
}

/**
 * Read the images of a shard. Like `readVectors` and `readTokens`, it throws CheckError if the file is damaged or lacks
 * the tensor.
 */
export function readImages(file: Uint8Array<ArrayBuffer>): Images {
  const { shape, data } = findTensor(file, 'images', 'U8', 4, readHeader(file, 'shard'));
  const [count, height, width, channels] = shape as [number, number, number, number];
  return { count, height, width, channels, data };
}

/** Read the vectors of a shard. They are copied, because their bytes need not be aligned in the file. */
export function readVectors(file: Uint8Array<ArrayBuffer>): Rows<Float32Array<ArrayBuffer>> {
  const { shape, data } = findTensor(file, 'vectors', 'F32', 2, readHeader(file, 'shard'));
  return { count: shape[0]!, size: shape[1]!, data: new Float32Array(data.slice().buffer) };
}

/** Read the token ids of a shard, with one row for each text or window of a text. */
export function readTokens(file: Uint8Array<ArrayBuffer>): Rows<Int32Array<ArrayBuffer>> {
  const { shape, data } = findTensor(file, 'tokens', 'I32', 2, readHeader(file, 'shard'));
  return { count: shape[0]!, size: shape[1]!, data: new Int32Array(data.slice().buffer) };
}

export const writeImages = ({ count, height, width, channels, data }: Images): Uint8Array<ArrayBuffer> =>
  writeTensor('images', 'U8', [count, height, width, channels], data);

export const writeVectors = ({ count, size, data }: Rows<Float32Array>): Uint8Array<ArrayBuffer> =>
  writeTensor('vectors', 'F32', [count, size], data);

export const writeTokens = ({ count, size, data }: Rows<Int32Array>): Uint8Array<ArrayBuffer> =>
  writeTensor('tokens', 'I32', [count, size], data);

/** Return the tensor of a shard that this module has written. */
function onlyTensor(shard: Uint8Array<ArrayBuffer>) {
  const { entries, size } = readHeader(shard, 'shard');
  const [name, entry] = Object.entries(entries)[0]!;
  return { name, ...(entry as { dtype: DataType; shape: [number, ...number[]] }), data: shard.subarray(size) };
}

/** Return a shard for each example of a shard. */
export function splitShard(shard: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer>[] {
  const { name, dtype, shape, data } = onlyTensor(shard);
  const size = data.length / shape[0];
  const part = (index: number): Uint8Array => data.subarray(index * size, (index + 1) * size);
  return Array.from({ length: shape[0] }, (_, index) => writeTensor(name, dtype, [1, ...shape.slice(1)], part(index)));
}

/** Join results of `splitShard` for the same model. */
export function joinShards(shards: readonly Uint8Array<ArrayBuffer>[]): Uint8Array<ArrayBuffer> {
  const { name, dtype, shape } = onlyTensor(shards[0]!);
  const data = bytesOf(shards.map((shard) => onlyTensor(shard).data));
  return writeTensor(name, dtype, [shards.length, ...shape.slice(1)], data);
}

function writeTensor(name: string, dtype: DataType, shape: number[], data: ArrayBufferView): Uint8Array<ArrayBuffer> {
  return writeFile({ [name]: { dtype, shape, data_offsets: [0, data.byteLength] } }, data);
}
