/** Classification of vectors, such as the rows of a table or small flattened images. */
import { CheckError } from '../../schemas/checks';
import type { Exhibit, OpenKind } from '../kind';
import { argmax, predictBatchSize } from '../logits';
import { plainBatches } from '../selection';
import { type Images, readVectors, type Rows } from '../shards';

export const openKind: OpenKind = (model) => {
  if (!('values' in model)) throw new CheckError('manifest.model: not a vector model');
  return {
    predictBatchSize: predictBatchSize(model.classes.length),
    decode(bytes) {
      const vectors = readVectors(bytes);
      if (vectors.size !== model.values) {
        throw new CheckError(`shard: vectors of ${vectors.size} values for a model of ${model.values}`);
      }
      if (!vectors.data.every(Number.isFinite)) throw new CheckError('shard: a vector has a NaN or an infinity');
      return {
        count: vectors.count,
        // A getter makes pictures only if they are needed.
        get exhibit(): Exhibit {
          return isImage(vectors.size)
            ? { type: 'vectors', pictures: toImages(vectors), rows: vectors }
            : { type: 'rows', rows: vectors };
        },
        inputs: (start = 0, end = vectors.count) => vectors.data.subarray(start * vectors.size, end * vectors.size),
        batches: plainBatches,
      };
    },
    predictions: (outputs, count) => argmax(outputs, count, model.classes.length),
  };
};

/**
 * Vectors are shown as square images if their side has at least this many pixels. Common datasets have no smaller
 * images, and few tables have 64 or more columns and a square number of them.
 */
const SMALLEST_SIDE = 8;
const isImage = (size: number): boolean => size >= SMALLEST_SIDE ** 2 && Number.isInteger(Math.sqrt(size));

/** Turn flattened square images back into images. The smallest value of each becomes black, the largest white. */
function toImages({ count, size, data }: Rows<Float32Array>): Images {
  const side = Math.sqrt(size);
  const pixels = new Uint8Array(count * size);
  for (let position = 0; position < count; position++) {
    const vector = data.subarray(position * size, (position + 1) * size);
    const lowest = vector.reduce((a, b) => Math.min(a, b), Infinity);
    const range = vector.reduce((a, b) => Math.max(a, b), -Infinity) - lowest;
    vector.forEach((value, index) => {
      pixels[position * size + index] = range > 0 ? Math.round((255 * (value - lowest)) / range) : 0;
    });
  }
  return { count, height: side, width: side, channels: 1, data: pixels };
}
