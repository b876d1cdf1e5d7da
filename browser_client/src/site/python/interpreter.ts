/** Load Pyodide with numpy, pydantic and the modules of fedbus. This works in a worker and in Node. */
import { unzipSync } from 'fflate';
import type { loadPyodide, PyodideAPI } from 'pyodide';
import type { PyProxy } from 'pyodide/ffi';
import type { Call, Reply } from './messages.ts';

const PACKAGES = '/packages';
const MODULES = '/fedbus.zip';
const BRIDGE = 'fedbus.sites.tab.bridge';

/** Pyodide has no public way to its memory. */
interface WithModule {
  readonly _module: { readonly memory: WebAssembly.Memory };
}

/** What an interpreter is made of. */
export interface Parts {
  readonly load: typeof loadPyodide;
  /** The URL or path of the folder with Python's files. */
  readonly folder: string;
  /** Returns the content of a file in that folder. */
  readonly read: (name: string) => Promise<Uint8Array<ArrayBuffer>>;
  /** The zip file that the gateway packs. */
  readonly modules: Promise<Uint8Array>;
}

/** Return Pyodide, which has imported the site's code. */
export async function loadInterpreter({ load, folder, read, modules }: Parts): Promise<PyodideAPI> {
  const [pyodide, files, kernels, zipped] = await Promise.all([
    load({
      indexURL: folder,
      env: { PYTHONPATH: `${PACKAGES}:${MODULES}`, PYTHONDONTWRITEBYTECODE: '1' },
    }),
    read('packages.zip').then((archive) => unzipSync(archive)),
    read('matrices.wasm'),
    modules,
  ]);
  for (const [name, content] of Object.entries(files)) {
    const path = `${PACKAGES}/${name}`;
    pyodide.FS.mkdirTree(path.slice(0, path.lastIndexOf('/')));
    pyodide.FS.writeFile(path, content, { canOwn: true });
  }
  pyodide.FS.writeFile(MODULES, zipped);
  // Python has already noted that both paths were missing.
  pyodide.runPython('import sys; sys.path_importer_cache.clear()');
  const { memory } = (pyodide as unknown as WithModule)._module;
  const { instance } = await WebAssembly.instantiate(kernels, { env: { memory } });
  pyodide.pyimport(BRIDGE).use_kernels(instance.exports);
  return pyodide;
}

/** Return the function that answers a call. */
export function answerer(pyodide: PyodideAPI): (call: Call) => Reply {
  const { answer } = pyodide.pyimport(BRIDGE);
  return ({ method, json, buffers }) => {
    try {
      const reply: PyProxy = answer(method, json, buffers);
      // This copies the buffers out of Python's memory.
      const [hasRaised, text, ...results] = reply.toJs() as [boolean, string, ...Uint8Array<ArrayBuffer>[]];
      reply.destroy();
      if (hasRaised) return { raised: JSON.parse(text) };
      return { answer: { json: text, buffers: results.map((result) => result.buffer) } };
    } catch (error) {
      return { failure: 'crash', detail: String(error) };
    }
  };
}
