/** Reads and writes shards. A shard is a safetensors file with the examples of one user in a single tensor. */
import { bytesOf } from '../schemas/bytes';
import { CheckError, integer, list, literal, pair, parseJson, record } from '../schemas/checks';
import { sizeOf } from './manifest';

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

/** Bytes per value of each data type. */
const BYTES = { U8: 1, F32: 4, I32: 4 } as const;
type DataType = keyof typeof BYTES;

/**
 * Read the images of a shard. Like `readVectors` and `readTokens`, it throws CheckError if the file is damaged or lacks
 * the tensor.
 */
export function readImages(file: Uint8Array<ArrayBuffer>): Images {
  const { shape, data } = readTensor(file, 'images', 'U8', 4);
  const [count, height, width, channels] = shape as [number, number, number, number];
  return { count, height, width, channels, data };
}

/** Return a shard with these images. */
export const writeImages = ({ count, height, width, channels, data }: Images): Uint8Array<ArrayBuffer> =>
  writeTensor('images', 'U8', [count, height, width, channels], data);

/** Return a shard with these vectors. */
export const writeVectors = ({ count, size, data }: Rows<Float32Array>): Uint8Array<ArrayBuffer> =>
  writeTensor('vectors', 'F32', [count, size], data);

/** Return a shard with these texts or windows of token ids. */
export const writeTokens = ({ count, size, data }: Rows<Int32Array>): Uint8Array<ArrayBuffer> =>
  writeTensor('tokens', 'I32', [count, size], data);

/** Return a safetensors file with one tensor. */
function writeTensor(name: string, dtype: DataType, shape: number[], data: ArrayBufferView): Uint8Array<ArrayBuffer> {
  const entry = { dtype, shape, data_offsets: [0, data.byteLength] };
  const header = new TextEncoder().encode(JSON.stringify({ [name]: entry }));
  return bytesOf([BigUint64Array.of(BigInt(header.length)), header, data]);
}

/** Read the vectors of a shard. */
export function readVectors(file: Uint8Array<ArrayBuffer>): Rows<Float32Array<ArrayBuffer>> {
  const { shape, data } = readTensor(file, 'vectors', 'F32', 2);
  return { count: shape[0]!, size: shape[1]!, data: new Float32Array(data.buffer) };
}

/** Read the token windows of a shard. */
export function readTokens(file: Uint8Array<ArrayBuffer>): Rows<Int32Array<ArrayBuffer>> {
  const { shape, data } = readTensor(file, 'tokens', 'I32', 2);
  return { count: shape[0]!, size: shape[1]!, data: new Int32Array(data.buffer) };
}

/** Read the tensor with this name into a new buffer. */
function readTensor(
  file: Uint8Array<ArrayBuffer>,
  name: string,
  dtype: DataType,
  axes: number,
): { readonly shape: readonly number[]; readonly data: Uint8Array<ArrayBuffer> } {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const headerBytes = file.length >= 8 ? Number(view.getBigUint64(0, true)) : Infinity;
  if (8 + headerBytes > file.length) throw new CheckError('shard: the safetensors header is truncated');
  const entry = record({
    dtype: literal(dtype),
    shape: list(integer(0), axes, axes),
    data_offsets: pair(integer(0)),
  });
  const header = parseJson(file.subarray(8, 8 + headerBytes), record({ [name]: entry }), 'shard');
  const { shape, data_offsets } = header[name]!;
  const [start, end] = data_offsets;
  const data = file.slice(8 + headerBytes + start, 8 + headerBytes + end);
  if (data.length !== sizeOf(shape) * BYTES[dtype]) {
    throw new CheckError(`shard: ${data.length} bytes for ${name} of shape [${shape.join(', ')}]`);
  }
  return { shape, data };
}
