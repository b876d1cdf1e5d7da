/** Starts the package's workers, wherever its files are served from: the website, a bundler's folder or a gateway. */
import { CHUNK_MS, within } from '../objects/stalls';
import { threadCounts } from '../tab/thread_counts';
import { NOT_LOADED } from '../training/fault';
import { startWorker } from '../training/start_worker';
import type { EngineSettings } from '../training/trainer';
import type { Device, Env } from './api';
import { FedbusError } from './errors';

/** Settings that a page may change before it loads a model, such as `files`, the folder with the package's files. */
export const env: Env = {};

const WORKER = 'client-worker.js';
/** The training engine for each value of the option `device`. The empty name lets the worker choose. */
const ENGINES: Readonly<Record<Device, string>> = { auto: '', wasm: 'ort-wasm', webgpu: 'ort-webgpu' };

/** Return the URL of each file. Bundlers find, copy and rename a file only if its URL is written out like this. */
function fileUrls(): Readonly<Record<string, string>> {
  const bundled = {
    [WORKER]: new URL(/* @vite-ignore */ './client-worker.js', import.meta.url),
    'ort.wasm.min.mjs': new URL(/* @vite-ignore */ './ort.wasm.min.mjs', import.meta.url),
    'ort.webgpu.min.mjs': new URL(/* @vite-ignore */ './ort.webgpu.min.mjs', import.meta.url),
    'ort-wasm-simd-threaded.mjs': new URL(/* @vite-ignore */ './ort-wasm-simd-threaded.mjs', import.meta.url),
    'ort-wasm-simd-threaded.wasm': new URL(/* @vite-ignore */ './ort-wasm-simd-threaded.wasm', import.meta.url),
    'ort-wasm-simd-threaded.asyncify.mjs': new URL(
      /* @vite-ignore */ './ort-wasm-simd-threaded.asyncify.mjs',
      import.meta.url,
    ),
    'ort-wasm-simd-threaded.asyncify.wasm': new URL(
      /* @vite-ignore */ './ort-wasm-simd-threaded.asyncify.wasm',
      import.meta.url,
    ),
  };
  const urls = Object.entries(bundled).map(([name, url]) => {
    if (!env.files) return [name, url.href];
    const folder = new URL(String(env.files).replace(/\/*$/, '/'), document.baseURI);
    return [name, folder + name];
  });
  return Object.fromEntries(urls);
}

/**
 * Return the settings for workers, with the thread counts to choose from. Throws FedbusError outside of a web page.
 *
 * @internal
 */
export function engineSettings(
  device: Device = 'auto',
): Omit<EngineSettings, 'threads'> & { threads: readonly number[] } {
  if (!('Worker' in globalThis && 'document' in globalThis)) {
    throw new FedbusError('platform', 'training needs a browser');
  }
  if (!Object.hasOwn(ENGINES, device)) throw new FedbusError('options', "`device` must be 'auto', 'wasm' or 'webgpu'");
  const threads = threadCounts(env.threads ?? null, {
    isolated: crossOriginIsolated,
    processors: navigator.hardwareConcurrency,
  });
  const cache = env.cacheBytes === undefined ? {} : { cacheBytes: env.cacheBytes };
  // `renamed` gives the full URL of every file, so the worker needs no folder to look in.
  return { engine: ENGINES[device], wasmFolder: '', renamed: fileUrls(), threads, ...cache };
}

/** For the worker's URL at another origin, the URL of a blob that imports it. */
const importers = new Map<string, string>();

/** Start the package's worker. A page may not start one from another origin, but a worker may import it from there. */
export function makeWorker(name: 'model' | 'trainer' | 'ticker'): Worker {
  const url = fileUrls()[WORKER]!;
  if (new URL(url).origin !== origin && !importers.has(url)) {
    // The import is dynamic, because Chromium would not report a Content Security Policy that blocks a static one.
    // Messages can arrive before the module has set its own `onmessage`, so the blob dispatches them again afterwards.
    const code =
      `let p=import(${JSON.stringify(url)});p.catch(()=>reportError('it ${NOT_LOADED}'));` +
      `onmessage=({data})=>p.then(` +
      `()=>dispatchEvent(new MessageEvent('message',{data})),()=>{})`;
    importers.set(url, URL.createObjectURL(new Blob([code], { type: 'text/javascript' })));
  }
  return startWorker(url, name, importers.get(url));
}

/** Return the error for a script that did not load. Browsers do not say why. */
const fileMissing = (file: string): FedbusError => new FedbusError('files', `${file} did not load`);
export const workerMissing = (): FedbusError => fileMissing(fileUrls()[WORKER]!);

/** Wait for the import of one of the package's scripts. Throws FedbusError. */
export const imported = <Module>(file: string, loading: Promise<Module>): Promise<Module> =>
  within(CHUNK_MS, loading).catch(() => Promise.reject(fileMissing(file)));
