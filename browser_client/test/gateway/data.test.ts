import { expect, test } from 'vitest';
import type { SourceFile } from '../../src/dashboard/data/chosen_files';
import { uploadBodies } from '../../src/dashboard/data/upload';

const MAX = 1_048_576;

/** Return bytes that differ from their neighbours. */
const bytesOf = (size: number): Uint8Array<ArrayBuffer> => new Uint8Array(size).map((_, at) => at % 251);

/** Read the bodies as the gateway does, and return the files by path. */
async function received(bodies: Iterable<Blob>): Promise<Map<string, Uint8Array>> {
  const files = new Map<string, Uint8Array>();
  for (const body of bodies) {
    expect(body.size).toBeLessThanOrEqual(MAX);
    const bytes = new Uint8Array(await body.arrayBuffer());
    for (let start = 0; start < bytes.length;) {
      const end = bytes.indexOf(10, start);
      const line = new TextDecoder().decode(bytes.subarray(start, end));
      const { path, offset, size } = JSON.parse(line) as { path: string; offset: number; size: number };
      start = end + 1 + size;
      expect(start).toBeLessThanOrEqual(bytes.length);
      const before = files.get(path) ?? new Uint8Array();
      expect(offset).toBe(before.length);
      files.set(path, Buffer.concat([before, bytes.subarray(end + 1, start)]));
    }
  }
  return files;
}

test('files of any size arrive whole in requests that every proxy accepts', async () => {
  const sizes = {
    'a/empty': 0,
    'a/Ärmel.png': 10,
    'a/large.csv': 2_500_000,
    'b/1': 999_930,
    'b/2': 999_931,
    'b/3': 70,
  };
  const contents = new Map(Object.entries(sizes).map(([path, size]) => [path, bytesOf(size)]));
  const files: SourceFile[] = [...contents].map(([path, content]) => ({ path, file: new Blob([content]) }));
  const bodies = [...uploadBodies(files)];
  const arrived = await received(bodies);
  expect([...arrived.keys()]).toEqual([...contents.keys()]);
  for (const [path, content] of contents) {
    expect(Buffer.compare(arrived.get(path)!, content)).toBe(0);
  }
  expect(bodies.length).toBeLessThan(8);
});

test('many small files share a request', () => {
  const files = Array.from({ length: 500 }, (_, at) => ({ path: `photos/${at}.png`, file: new Blob(['12345']) }));
  expect([...uploadBodies(files)]).toHaveLength(1);
  expect([...uploadBodies([])]).toHaveLength(0);
});
