/**
 * Patches onnxruntime-web at build time. Version 1.19.2 frees pointers into the stack, which corrupts its heap. All
 * versions reserve 4 GiB of shared memory, which some iPhones refuse.
 */
import type { Plugin } from 'vite';

/** The file of onnxruntime-web that the client imports. Module ids end with this name. */
export const PATCHED_FILE = 'ort.training.wasm.min.mjs';

/** `getContiguousParameters` and `loadParametersBuffer` each free memory from `stackAlloc`, which must not be freed. */
export const REPLACEMENTS: readonly { readonly from: string; readonly to: string }[] = [
  { from: 'n._free(u),n._free(l),n.stackRestore(o)', to: 'n._free(u),n.stackRestore(o)' },
  { from: 'o.stackRestore(r),o._free(u),o._free(f)', to: 'o.stackRestore(r),o._free(u)' },
];

/** Pages of 64 KiB that the memory may grow to: 4 GiB, or else the first of 1 GiB to 128 MiB that the device grants. */
export const SMALLER_MEMORY = {
  from: 'new WebAssembly.Memory({initial:256,maximum:65536,shared:!0})',
  to:
    '(()=>{let refusal;for(const maximum of[65536,16384,8192,4096,2048])' +
    'try{return new WebAssembly.Memory({initial:256,maximum,shared:!0})}catch(error){refusal=error}throw refusal})()',
};
/** The files that create the memory: the loader of each binary, and the bundle in a lesson's kept model. */
const WITH_MEMORY = /(simd-threaded(\.asyncify)?|ort\.wasm\.bundle\.min)\.mjs$/;

function replacementsFor(file: string): typeof REPLACEMENTS {
  if (file.endsWith(PATCHED_FILE)) return REPLACEMENTS;
  if (WITH_MEMORY.test(file)) return [SMALLER_MEMORY];
  return [];
}

/** Return a file's code with its patches, if it has any. Throws if a patched text does not occur exactly once. */
export function patchOrt(code: string, file: string): string {
  return replacementsFor(file).reduce((patched, { from, to }) => {
    const found = patched.split(from).length - 1;
    if (found !== 1) {
      throw new Error(
        `${file} contains ${JSON.stringify(from)} ${found} times instead of once. The patch is for another ` +
          'version of onnxruntime-web. Install the one in package-lock.json with "npm ci".',
      );
    }
    return patched.replace(from, () => to);
  }, code);
}

/** Apply `patchOrt` to the bundled files of onnxruntime-web, in the page and in workers. */
export function patchOrtPlugin(): Plugin {
  return {
    name: 'fedbus:patch-ort',
    enforce: 'pre',
    transform(code, id) {
      const patched = patchOrt(code, id.split('?')[0]!);
      // The source map of the published file refers to sources that are not in the package.
      return patched === code ? null : { code: patched, map: null };
    },
  };
}
