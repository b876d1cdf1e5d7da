/** Loads transformers.js, set up for the models and the runtime in the page's folder `cases/`. */

export async function transformers(threads: number) {
  const library = await import('@huggingface/transformers');
  const local = { allowLocalModels: true, allowRemoteModels: false, localModelPath: '/cases/' };
  Object.assign(library.env, local, { useBrowserCache: false, useWasmCache: false });
  // This is the binary that it would load from a CDN.
  const binary = `${self.location.origin}/cases/runtime/ort-wasm-simd-threaded.asyncify`;
  const wasmPaths = { mjs: `${binary}.mjs`, wasm: `${binary}.wasm` };
  Object.assign(library.env.backends.onnx.wasm!, { wasmPaths, numThreads: threads });
  return library;
}
