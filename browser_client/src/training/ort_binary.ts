/** Loads the WebAssembly binary of an onnxruntime-web build. */
import { withRetries } from '../objects/requests';
import { EngineError, type EngineOptions } from './engine';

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

/** Return the label of an engine that runs on the CPU. */
export function wasmLabel(env: OrtEnv, threads: number): string {
  return `onnxruntime-web ${env.versions.web ?? ''} wasm, ${threads === 1 ? '1 thread' : `${threads} threads`}`;
}
