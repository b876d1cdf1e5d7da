/** Loads a build of onnxruntime-web with its WebAssembly binary, and makes an engine for the CPU from it. */
import { withRetries } from '../objects/requests';
import type { Manifest } from '../schemas/generated/manifest';
import { type Engine, EngineError, type EngineFiles, type EngineMaker, type EngineOptions } from './engine';
import { measureGflops, type Runtime, threadCount } from './speed';

/** The settings of onnxruntime-web that are used. Each of its versions declares its own types. */
interface OrtEnv {
  readonly versions: { readonly web?: string };
  readonly wasm: { wasmPaths?: unknown; numThreads?: number; wasmBinary?: ArrayBufferLike | Uint8Array };
}

/**
 * Load `binary` from the page's folder and retry after failures. onnxruntime-web itself would try only once, and after
 * a failure every further session would fail too.
 */
export async function loadBinary(env: OrtEnv, binary: string, { wasmFolder, threads }: EngineOptions): Promise<void> {
  env.wasm.wasmPaths = wasmFolder;
  env.wasm.numThreads = threads;
  await withRetries(() => import(/* @vite-ignore */ `${wasmFolder}${binary}.mjs`));
  env.wasm.wasmBinary ??= await withRetries(async () => {
    const response = await fetch(`${wasmFolder}${binary}.wasm`);
    if (!response.ok) throw new EngineError(`the gateway did not provide ${binary}.wasm (${response.status})`);
    return response.arrayBuffer();
  });
}

/**
 * Return the methods of an engine that runs on the CPU. `runtime` loads the JavaScript of onnxruntime-web, and `binary`
 * names its large WebAssembly file, which is loaded only to measure or to open a model.
 */
export function onCpu<Ort extends Runtime & { readonly env: OrtEnv }>(
  runtime: () => Promise<Ort>,
  binary: string,
  open: (ort: Ort, manifest: Manifest, files: EngineFiles) => Promise<Engine>,
): Omit<EngineMaker, 'opens' | 'preference'> {
  const load = async (options: EngineOptions): Promise<Ort> => {
    const ort = await runtime();
    await loadBinary(ort.env, binary, options);
    return ort;
  };
  return {
    whyNot: async () => ('WebAssembly' in globalThis ? null : 'this browser has no WebAssembly'),
    label: async ({ threads }) =>
      `onnxruntime-web ${(await runtime()).env.versions.web ?? ''} wasm, ${threadCount(threads)}`,
    measure: async (options) => ({ speed: await measureGflops(await load(options), 'wasm'), cpuSpeed: null }),
    open: async (manifest, files, options) => open(await load(options), manifest, files),
  };
}
