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

  test.each([0.001, 0.03, 0.5, 0.99, 1])('topk:%d keeps the values that sorting finds', (fraction) => {
    // Many magnitudes are equal, zero, or differ only in their last bits.
    const delta = Float32Array.from({ length: 5_000 }, (_, at) => ((at % 7) - 3) * (1 + ((at * 31) % 97) * 2 ** -20));
    const sorted = Uint32Array.from(delta.keys()).sort((a, b) => Math.abs(delta[b]!) - Math.abs(delta[a]!) || a - b);
    const kept = sorted.slice(0, Math.round(5_000 * fraction)).sort();
    expect(new Uint32Array(encodeUpdate(delta, `topk:${fraction}`).buffer, 0, kept.length)).toEqual(kept);
  });

  test.each(['float64', 'topk:', 'topk:0', 'topk:2', ''])('rejects the unknown encoding %j', (encoding) => {
    expect(() => encodeUpdate(Float32Array.of(1), encoding)).toThrow(EncodingError);
  });

  test('rejects values that are not finite or too large for float16', () => {
    expect(() => encodeUpdate(Float32Array.of(1, NaN), 'float32')).toThrow('Lower the learning rate');
    expect(() => encodeUpdate(Float32Array.of(65_520), 'float16')).toThrow(EncodingError);
  });
});
