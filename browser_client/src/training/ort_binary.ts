/** Loads a build of onnxruntime-web with its WebAssembly binary. */
import { withRetries } from '../objects/requests';
import { isStall, receive, scriptLoaded } from '../objects/stalls';
import type { Manifest } from '../schemas/generated/manifest';
import { type Engine, EngineError, type EngineFiles, type EngineMaker, type EngineOptions, messageOf } from './engine';
import { NOT_LOADED } from './fault';
import { measureGflops, type Runtime, threadCount } from './speed';
import { isWholeWasm } from './wasm_file';
import { whySimdIsWrong } from './webkit';

/** The settings of onnxruntime-web that are used. Each of its versions declares its own types. */
interface OrtEnv {
  readonly versions: { readonly web?: string };
  readonly wasm: {
    wasmPaths?: unknown;
    numThreads?: number;
    initTimeout?: number;
    wasmBinary?: ArrayBufferLike | Uint8Array;
  };
}

/** Milliseconds for onnxruntime-web to start. Each of its threads requests a script again, which can stall. */
const START_MS = 120_000;

/** A file of an engine did not load. */
export class EngineFileError extends EngineError {
  readonly code = 'files';

  constructor(url: string, cause: unknown) {
    super(`${url} ${NOT_LOADED} (${messageOf(cause)})`, { cause });
  }
}

export const isStalledFile = (error: unknown): error is EngineFileError =>
  error instanceof EngineFileError && isStall(error.cause);

/** The new URLs of modules that have stalled. Another import of the same URL would only join the stalled one. */
const freshUrls = new Map<string, string>();
/** The binaries that have failed. The HTTP cache may have kept the wrong response. */
const failedUrls = new Set<string>();

/** Return the URL of a runtime file. A website's bundler may have moved it out of the folder, and `renamed` it. */
function urlOf(file: string, { wasmFolder, renamed }: EngineOptions): string {
  return freshUrls.get(file) ?? renamed?.[file] ?? wasmFolder + file;
}

/** Load one of the engines' files, and retry after failures. Throws EngineFileError. */
async function loadFile<T>(file: string, options: EngineOptions, load: (url: string) => Promise<T>): Promise<T> {
  const url = urlOf(file, options);
  const attempt = (): Promise<T> => load(url);
  try {
    return await (options.retry ? options.retry(attempt, url) : withRetries(attempt));
  } catch (error) {
    throw new EngineFileError(url, error);
  }
}

/** Import one of the engines' own modules, and retry after failures. Throws EngineFileError. */
export function importFile<Module>(file: string, options: EngineOptions): Promise<Module> {
  return loadFile(file, options, async (url) => {
    try {
      return await scriptLoaded(url, import(/* @vite-ignore */ url) as Promise<Module>);
    } catch (error) {
      if (isStall(error)) {
        const fresh = new URL(url);
        fresh.searchParams.set('retry', String(Date.now()));
        freshUrls.set(file, fresh.href);
      }
      throw error;
    }
  });
}

async function downloadWasm(url: string): Promise<ArrayBuffer> {
  const cache = failedUrls.has(url) ? 'reload' : 'default';
  const response = await receive((signal) => fetch(url, { cache, signal }));
  const bytes = await response.arrayBuffer();
  if (response.ok && isWholeWasm(new Uint8Array(bytes))) return bytes;
  failedUrls.add(url);
  throw new EngineError(response.ok ? 'it is cut off, or not WebAssembly' : `status ${response.status}`);
}

/**
 * Load the files `binary`.mjs and `binary`.wasm, retry after failures, and hand them to onnxruntime-web through `env`.
 * onnxruntime-web itself would try only once, and after a failure every further session would fail too.
 */
export async function loadBinary(env: OrtEnv, binary: string, options: EngineOptions): Promise<void> {
  const wasm = urlOf(`${binary}.wasm`, options);
  env.wasm.wasmPaths = { mjs: urlOf(`${binary}.mjs`, options), wasm };
  env.wasm.numThreads = options.threads;
  env.wasm.initTimeout = START_MS;
  // onnxruntime-web imports this module later, and then finds it loaded.
  await importFile(`${binary}.mjs`, options);
  env.wasm.wasmBinary ??= await loadFile(`${binary}.wasm`, options, downloadWasm);
}

/** Opens a model's files with the loaded build of onnxruntime-web. */
export type Opener<Ort> = (ort: Ort, manifest: Manifest, files: EngineFiles, options: EngineOptions) => Promise<Engine>;

/**
 * Return the methods of an engine that runs on the CPU. `runtime` loads the JavaScript of onnxruntime-web, and `binary`
 * names its large WebAssembly file, which is loaded only to measure or to open a model.
 */
export function onCpu<Ort extends Runtime & { readonly env: OrtEnv }>(
  runtime: (options: EngineOptions) => Promise<Ort>,
  binary: string,
  open: Opener<Ort>,
): Omit<EngineMaker, 'opens' | 'preference'> {
  const load = async (options: EngineOptions): Promise<Ort> => {
    const ort = await runtime(options);
    await loadBinary(ort.env, binary, options);
    return ort;
  };
  return {
    whyNot: async () => ('WebAssembly' in globalThis ? whySimdIsWrong() : 'this browser has no WebAssembly'),
    async label(options) {
      const { env } = await runtime(options);
      return `onnxruntime-web ${env.versions.web ?? ''} wasm, ${threadCount(options.threads)}`;
    },
    async measure(options) {
      const ort = await load(options);
      return { speed: await measureGflops(ort, 'wasm'), cpuSpeed: null };
    },
    open: async (manifest, files, options) => open(await load(options), manifest, files, options),
  };
}
