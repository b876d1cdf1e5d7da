/** Reads and writes safetensors files: weights, and shards, which have the examples of one user in a single tensor. */
import { bytesOf } from '../schemas/bytes';
import { anything, CheckError, integer, list, literal, named, pair, parseJson, record, text } from '../schemas/checks';
import type { TrainableTensor } from '../schemas/generated/manifest';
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
const MAX_TENSORS = 100_000;

/**
 * Read the images of a shard. Like `readVectors` and `readTokens`, it throws CheckError if the file is damaged or lacks
 * the tensor.
 */
export function readImages(file: Uint8Array<ArrayBuffer>): Images {
  const { shape, data } = findTensor(file, 'images', 'U8', 4);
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
  const part = (at: number): Uint8Array => data.subarray(at * size, (at + 1) * size);
  return Array.from({ length: shape[0] }, (_, at) => writeTensor(name, dtype, [1, ...shape.slice(1)], part(at)));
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

function writeFile(entries: object, data: ArrayBufferView): Uint8Array<ArrayBuffer> {
  const header = new TextEncoder().encode(JSON.stringify(entries));
  return bytesOf([BigUint64Array.of(BigInt(header.length)), header, data]);
}

type Metadata = Readonly<Partial<Record<string, string>>>;

/** Return the texts in the header of a file with weights. Throws CheckError. */
export const readMetadata = (file: Uint8Array<ArrayBuffer>): Metadata =>
  named(text(null, file.length))(readHeader(file, 'weights').entries.__metadata__ ?? {}, 'weights');

/** Return a file with each of the tensors that make up `parameters`. */
export function writeWeights(
  tensors: readonly TrainableTensor[],
  parameters: Float32Array,
  metadata: Metadata = {},
): Uint8Array<ArrayBuffer> {
  const entries = tensors.map(({ name, shape, offset }) => {
    return [name, { dtype: 'F32', shape, data_offsets: [4 * offset, 4 * (offset + sizeOf(shape))] }] as const;
  });
  return writeFile({ __metadata__: { format: 'pt', ...metadata }, ...Object.fromEntries(entries) }, parameters);
}

/**
 * Read these tensors into one array, and ignore others. `otherNames` returns further names that a tensor may have in the
 * file. Throws CheckError if one is missing or has another shape.
 */
export function readWeights(
  file: Uint8Array<ArrayBuffer>,
  tensors: readonly TrainableTensor[],
  otherNames: (name: string) => readonly string[] = () => [],
): Float32Array<ArrayBuffer> {
  const header = readHeader(file, 'weights');
  const parts = tensors.map(({ name: own, shape }) => {
    const name = [own, ...otherNames(own)].find((name) => Object.hasOwn(header.entries, name)) ?? own;
    return tensorOfShape(file, name, 'F32', shape, header);
  });
  return new Float32Array(bytesOf(parts).buffer);
}

/**
 * Return the bytes of all tensors without copying them, and a function that finds a tensor in them. The function throws
 * CheckError if the tensor is missing, or has another type or shape.
 */
export function locateTensors(file: Uint8Array<ArrayBuffer>) {
  const header = readHeader(file, 'weights');
  const contents = file.subarray(header.size);
  const offsetOf = (name: string, dtype: DataType, shape: readonly number[]): number =>
    tensorOfShape(file, name, dtype, shape, header).byteOffset - contents.byteOffset;
  return { contents, offsetOf };
}

function tensorOfShape(
  file: Uint8Array<ArrayBuffer>,
  name: string,
  dtype: DataType,
  shape: readonly number[],
  header: Header,
): Uint8Array {
  const found = findTensor(file, name, dtype, shape.length, header);
  if (found.shape.join() === shape.join()) return found.data;
  throw new CheckError(`weights: ${name} has the shape [${found.shape.join(', ')}] instead of [${shape.join(', ')}]`);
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

/** The header of a file. `what` names the file in errors, and `size` is the number of bytes before the tensors. */
interface Header {
  readonly what: string;
  readonly size: number;
  readonly entries: Readonly<Record<string, unknown>>;
}

function readHeader(file: Uint8Array<ArrayBuffer>, what: string): Header {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const size = file.length >= 8 ? 8 + Number(view.getBigUint64(0, true)) : Infinity;
  if (size > file.length) throw new CheckError(`${what}: the safetensors header is truncated`);
  return { what, size, entries: parseJson(file.subarray(8, size), named(anything, MAX_TENSORS), what) };
}

/** Read the tensor with this name into a new buffer. */
const readTensor: typeof findTensor = (...where) => {
  const { shape, data } = findTensor(...where);
  return { shape, data: data.slice() };
};

/** Return the tensor with this name without copying it. */
function findTensor(
  file: Uint8Array<ArrayBuffer>,
  name: string,
  dtype: DataType,
  axes: number,
  { what, size, entries } = readHeader(file, 'shard'),
): { readonly shape: readonly number[]; readonly data: Uint8Array<ArrayBuffer> } {
  if (!Object.hasOwn(entries, name)) throw new CheckError(`${what}: the tensor ${name} is missing`);
  const entry = record({ dtype: literal(dtype), shape: list(integer(0), axes, axes), data_offsets: pair(integer(0)) });
  const { shape, data_offsets } = entry(entries[name], `${what}.${name}`);
  const data = file.subarray(size + data_offsets[0], size + data_offsets[1]);
  if (data.length !== sizeOf(shape) * BYTES[dtype]) {
    throw new CheckError(`${what}: ${data.length} bytes for ${name} of shape [${shape.join(', ')}]`);
  }
  return { shape, data };
}
