/** Reads the test vectors that tests/vectors/make_vectors.py writes, and creates shards. */
import { readFileSync } from 'node:fs';
import type { Images } from '../src/training/shards';

export function vectors<T>(name: string): T {
  return JSON.parse(readFileSync(`${import.meta.dirname}/../../tests/vectors/${name}.json`, 'utf-8')) as T;
}

export function bytes(base64: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(Buffer.from(base64, 'base64'));
}

export function floats(base64: string): Float32Array<ArrayBuffer> {
  return new Float32Array(bytes(base64).buffer);
}

/** Return the same images that make_vectors.py generates. */
export function pattern([count, height, width, channels]: readonly [number, number, number, number]): Images {
  const data = Uint8Array.from(
    { length: count * height * width * channels },
    (_, k) => Math.floor((k * k + 31 * k) / 7) % 256,
  );
  return { count, height, width, channels, data };
}

/** Return a shard with these images. */
export function shardOf({ count, height, width, channels, data }: Images): Uint8Array<ArrayBuffer> {
  return shardWith('images', 'U8', [count, height, width, channels], data);
}

/** Return a shard with one tensor, which is a safetensors file. */
export function shardWith(name: string, dtype: string, shape: number[], data: Uint8Array): Uint8Array<ArrayBuffer> {
  const header = JSON.stringify({ [name]: { dtype, shape, data_offsets: [0, data.length] } });
  const file = Buffer.concat([Buffer.alloc(8), Buffer.from(header), data]);
  file.writeBigUInt64LE(BigInt(header.length));
  return Uint8Array.from(file);
}
