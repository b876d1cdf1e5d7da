/** Copies the files of both versions of onnxruntime-web that the worker loads by their URL into the folder of the page. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import type { Plugin } from 'vite';
import { patchOrt } from './patch-ort.ts';

const withLoader = (binary: string): string[] => [`${binary}.mjs`, `${binary}.wasm`];
/** The files that the engines in `src/training/engines/` load, by package. */
const FILES = {
  'onnxruntime-web': [
    'ort.wasm.min.mjs',
    'ort.webgpu.min.mjs',
    ...withLoader('ort-wasm-simd-threaded'),
    ...withLoader('ort-wasm-simd-threaded.asyncify'),
  ],
  'onnxruntime-web-training': withLoader('ort-training-wasm-simd-threaded'),
};

/** Return the folder with the builds of a package. */
export function ortFolder(name: keyof typeof FILES): string {
  return dirname(createRequire(import.meta.url).resolve(name));
}

/** Emit the files under their own names without a hash, because pages of other origins load them too. */
export function copyOrtPlugin(): Plugin {
  return {
    name: 'fedbus:copy-ort',
    generateBundle() {
      for (const [name, files] of Object.entries(FILES)) {
        for (const fileName of files) {
          const originalFileName = join(ortFolder(name as keyof typeof FILES), fileName);
          const bytes = readFileSync(originalFileName);
          // The source maps are not copied, and development servers complain about missing ones.
          const source = fileName.endsWith('.mjs')
            ? patchOrt(String(bytes), fileName).replace(/^\/\/# sourceMappingURL=.*$/m, '')
            : bytes;
          this.emitFile({ type: 'asset', fileName, originalFileName, source });
        }
      }
    },
  };
}
