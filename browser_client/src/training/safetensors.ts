/**
 * The file format safetensors: the length of a header in 8 bytes, the header as JSON with type, shape and offsets of
 * each tensor, and then the bytes of the tensors. Weights use it directly, and examples through shards.ts.
 */
import { bytesOf } from '../schemas/bytes';
import { anything, CheckError, integer, list, literal, named, pair, parseJson, record, text } from '../schemas/checks';
import type { TrainableTensor } from '../schemas/generated/manifest';
import { sizeOf } from './manifest';

/** Bytes per value of each data type. */
const BYTES = { U8: 1, F32: 4, I32: 4 } as const;
export type DataType = keyof typeof BYTES;
const MAX_TENSORS = 100_000;

/** Return a file with these entries in its header. */
export function writeFile(entries: object, data: ArrayBufferView): Uint8Array<ArrayBuffer> {
  const header = new TextEncoder().encode(JSON.stringify(entries));
  return bytesOf([BigUint64Array.of(BigInt(header.length)), header, data]);
}

type Metadata = Readonly<Partial<Record<string, string>>>;

/** Return the texts in the header of a file with weights. Throws CheckError. */
export function readMetadata(file: Uint8Array<ArrayBuffer>): Metadata {
  const { entries } = readHeader(file, 'weights');
  const checkTexts = named(text(null, file.length));
  return checkTexts(entries.__metadata__ ?? {}, 'weights');
}

/**
 * Return a file with each of the tensors that make up `parameters`. A tensor's `offset` counts float32 values, and the
 * file's offsets count bytes. The metadata mark the file as one for PyTorch (`pt`).
 */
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
  const parts = tensors.map(({ name, shape }) => {
    const nameInFile = [name, ...otherNames(name)].find((candidate) => Object.hasOwn(header.entries, candidate));
    return tensorOfShape(file, nameInFile ?? name, 'F32', shape, header);
  });
  return new Float32Array(bytesOf(parts).buffer);
}

/**
 * Return the bytes of all tensors as `contents`, without copying them. `offsetOf` returns the byte at which a tensor
 * begins in them. It throws CheckError if the tensor is missing, or has another type or shape.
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

/** The header of a file. `what` names the file in errors, and `size` is the number of bytes before the tensors. */
interface Header {
  readonly what: string;
  readonly size: number;
  readonly entries: Readonly<Record<string, unknown>>;
}

export function readHeader(file: Uint8Array<ArrayBuffer>, what: string): Header {
  const view = new DataView(file.buffer, file.byteOffset, file.byteLength);
  const size = file.length >= 8 ? 8 + Number(view.getBigUint64(0, true)) : Infinity;
  if (size > file.length) throw new CheckError(`${what}: the safetensors header is truncated`);
  return { what, size, entries: parseJson(file.subarray(8, size), named(anything, MAX_TENSORS), what) };
}

/** Return a tensor without copying it. Throws CheckError unless it has this type and number of axes. */
export function findTensor(
  file: Uint8Array<ArrayBuffer>,
  name: string,
  dtype: DataType,
  axes: number,
  { what, size, entries }: Header,
): { readonly shape: readonly number[]; readonly data: Uint8Array<ArrayBuffer> } {
  if (!Object.hasOwn(entries, name)) throw new CheckError(`${what}: the tensor ${name} is missing`);
  const checkEntry = record({
    dtype: literal(dtype),
    shape: list(integer(0), axes, axes),
    data_offsets: pair(integer(0)),
  });
  const { shape, data_offsets } = checkEntry(entries[name], `${what}.${name}`);
  const data = file.subarray(size + data_offsets[0], size + data_offsets[1]);
  if (data.length !== sizeOf(shape) * BYTES[dtype]) {
    throw new CheckError(`${what}: ${data.length} bytes for ${name} of shape [${shape.join(', ')}]`);
  }
  return { shape, data };
}
