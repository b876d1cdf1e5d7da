import { describe, expect, test } from 'vitest';
import { encodeUpdate, EncodingError } from '../../src/training/encoding';
import { bytes, floats, vectors } from '../vectors';

interface Case {
  name: string;
  encoding: string;
  delta: string;
  bytes: string;
}

describe('encodings of an update', () => {
  test.each(vectors<Case[]>('encodings'))(
    'returns the same bytes as Python: $name',
    ({ encoding, delta, bytes: expected }) => {
      expect(encodeUpdate(floats(delta), encoding)).toEqual(bytes(expected));
    },
  );

  test.each(['float64', 'topk:', 'topk:0', 'topk:2', ''])('rejects the unknown encoding %j', (encoding) => {
    expect(() => encodeUpdate(Float32Array.of(1), encoding)).toThrow(EncodingError);
  });

  test('rejects values that are not finite or too large for float16', () => {
    expect(() => encodeUpdate(Float32Array.of(1, NaN), 'float32')).toThrow('Lower the learning rate');
    expect(() => encodeUpdate(Float32Array.of(65_520), 'float16')).toThrow(EncodingError);
  });
});
