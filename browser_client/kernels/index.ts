/**
 * The WebAssembly kernels for the frozen layers of a Vision Transformer. `npm run build` compiles them.
 *
 * `matrices.ts` is a module of its own, for Python in a tab.
 *
 * This folder is AssemblyScript. A `usize` is an address, or a distance in bytes. The caller manages all memory.
 */
export { floats16, floats8, integers16, integers16In32Bits, integers8, integers8In32Bits } from './products';
export { addRows, copyRows, exponentials, gelu, normalize, quantize, scaleRows, transposeToPanels } from './rows';
