/** Works on the values of a batch, which are one flat array with an equally long part for each example. */
import { bytesOf } from '../schemas/bytes';

/** Return the values of one of `count` examples, without copying them. */
export function part(values: Float32Array<ArrayBuffer>, count: number, index: number): Float32Array<ArrayBuffer> {
  const size = values.length / count;
  return values.subarray(index * size, (index + 1) * size);
}

/** Return a new array with all these values, one part after the other. */
export const joined = (parts: readonly Float32Array[]): Float32Array<ArrayBuffer> =>
  new Float32Array(bytesOf(parts).buffer);
