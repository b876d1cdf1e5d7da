/** Writes a gzip copy of each large text or binary. The gateway sends it to browsers that accept gzip. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { Plugin } from 'vite';

/** Smallest file to compress, in bytes. Smaller ones would hardly be transferred faster. */
const MIN_BYTES = 2_000;

export function compressedPlugin(): Plugin {
  return {
    name: 'fedbus:compressed',
    writeBundle({ dir }) {
      for (const name of readdirSync(dir!, { recursive: true, encoding: 'utf8' })) {
        const path = join(dir!, name);
        if (!/\.(m?js|css|wasm|zip|html)$/.test(name) || statSync(path).size < MIN_BYTES) continue;
        writeFileSync(`${path}.gz`, gzipSync(readFileSync(path)));
      }
    },
  };
}
