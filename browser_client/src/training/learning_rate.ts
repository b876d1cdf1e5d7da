/**
 * Writes the learning rate into the bytes of an optimizer model, the ONNX graph that updates the parameters.
 *
 * onnxruntime-web has no other way to set the rate, because its training session always passes 0.001. Our optimizer
 * model cancels that rate, and applies one that is a constant (an initializer) of its graph. This module walks through
 * the protobuf fields to the constant's four bytes. A session reads them only when it is created.
 *
 * The result is identical to that of artifacts/ort_training/learning_rate.py.
 */

/** Field numbers of protobuf messages, from onnx.proto. */
const MODEL_GRAPH = 7;
const GRAPH_INITIALIZER = 5;
enum TensorField {
  Dims = 1,
  Type = 2,
  Name = 8,
  Raw = 9,
}
/** The data type float32 in onnx.proto. */
const FLOAT = 1;
/** How protobuf encodes the value of a field. */
enum WireType {
  Varint = 0,
  EightBytes = 1,
  Length = 2,
  FourBytes = 5,
}
/** Bytes of the longest number in protobuf. */
const MAX_VARINT_BYTES = 10;

/** The optimizer model is damaged or has no learning rate, or the new learning rate is invalid. */
export class OptimizerModelError extends Error {
  override readonly name = 'OptimizerModelError';
}

/**
 * A field of a protobuf message. `number` identifies it. Its content is an integer `value`, or the bytes from `start`
 * up to, but not including, `end`.
 */
type Field = { readonly number: number } & (
  { readonly value: number } | { readonly start: number; readonly end: number }
);

/**
 * Return a copy of the optimizer model with another learning rate. Throws OptimizerModelError if the model has no
 * float32 initializer of shape [1] with this name.
 */
export function withLearningRate(
  model: Uint8Array,
  initializer: string,
  learningRate: number,
): Uint8Array<ArrayBuffer> {
  const rate = Math.fround(learningRate);
  if (!(rate > 0 && rate < Infinity)) {
    throw new OptimizerModelError(`the learning rate ${learningRate} is not a positive finite number`);
  }
  const changed = Uint8Array.from(model);
  new DataView(changed.buffer).setFloat32(findInitializer(model, initializer), rate, true);
  return changed;
}

/** Return the offset of the initializer's four bytes. */
function findInitializer(model: Uint8Array, name: string): number {
  for (const graph of readFields(model, 0, model.length)) {
    if (graph.number !== MODEL_GRAPH || !('start' in graph)) continue;
    for (const tensor of readFields(model, graph.start, graph.end)) {
      if (tensor.number !== GRAPH_INITIALIZER || !('start' in tensor)) continue;
      const offset = findRawFloat(model, tensor.start, tensor.end, name);
      if (offset !== null) return offset;
    }
  }
  throw new OptimizerModelError(`the optimizer model has no float32 [1] initializer ${JSON.stringify(name)}`);
}

/** Return the offset of a tensor's raw value if it is the float32 [1] with this name, otherwise null. */
function findRawFloat(model: Uint8Array, start: number, end: number, name: string): number | null {
  let named = false;
  let type = 0;
  let raw: number | null = null;
  const dims: number[] = [];
  for (const field of readFields(model, start, end)) {
    if ('value' in field) {
      if (field.number === TensorField.Type) type = field.value;
      if (field.number === TensorField.Dims) dims.push(field.value);
    } else if (field.number === TensorField.Name) {
      named = new TextDecoder().decode(model.subarray(field.start, field.end)) === name;
    } else if (field.number === TensorField.Raw) {
      raw = field.end - field.start === 4 ? field.start : null;
    }
  }
  const isOneFloat = type === FLOAT && dims.length === 1 && dims[0] === 1;
  return named && isOneFloat ? raw : null;
}

/** Read the numbers and byte ranges among the fields of a message. Fields of other types are skipped. */
function* readFields(model: Uint8Array, start: number, end: number): Generator<Field> {
  let offset = start;
  while (offset < end) {
    const key = readVarint(model, offset, end);
    offset = key.next;
    // The lowest three bits of a key are the wire type, and the others the field's number.
    const number = Math.floor(key.value / 8);
    const wire = key.value % 8;
    if (wire === WireType.Varint) {
      const { value, next } = readVarint(model, offset, end);
      offset = next;
      yield { number, value };
      continue;
    }
    let size = wire === WireType.EightBytes ? 8 : 4;
    if (wire === WireType.Length) {
      const length = readVarint(model, offset, end);
      offset = length.next;
      size = length.value;
    } else if (wire !== WireType.EightBytes && wire !== WireType.FourBytes) {
      throw new OptimizerModelError('the optimizer model is not an ONNX model');
    }
    if (size > end - offset) throw new OptimizerModelError('the optimizer model is not an ONNX model: it is truncated');
    if (wire === WireType.Length) yield { number, start: offset, end: offset + size };
    offset += size;
  }
}

/**
 * Read the number at an offset, and return it with the offset after it. Numbers above 2^53 are inexact, but no valid
 * model needs them.
 */
function readVarint(model: Uint8Array, offset: number, end: number): { readonly value: number; readonly next: number } {
  let value = 0;
  for (let index = 0; index < MAX_VARINT_BYTES && offset + index < end; index++) {
    const byte = model[offset + index]!;
    // Each byte carries seven bits, the lowest first. Its top bit is set if another byte follows.
    value += (byte & 0x7f) * 2 ** (7 * index);
    if (byte < 0x80) return { value, next: offset + index + 1 };
  }
  throw new OptimizerModelError('the optimizer model is not an ONNX model: a number has no end');
}
