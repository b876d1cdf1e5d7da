/** Load Pyodide with numpy, pydantic and the modules of fedbus. This works in a worker and in Node. */
import { unzipSync } from 'fflate';
import type { loadPyodide, PyodideAPI } from 'pyodide';
import type { PyBuffer, PyIterable } from 'pyodide/ffi';
import type { Call, Reply } from './messages.ts';

const PACKAGES = '/packages';
const MODULES = '/fedbus.zip';

/** What an interpreter is made of. */
export interface Parts {
  readonly load: typeof loadPyodide;
  /** The URL or path of the folder with Python's files. */
  readonly folder: string;
  /** The content of `packages.zip` in that folder. */
  readonly packages: Promise<Uint8Array>;
  /** The zip file that the gateway packs. */
  readonly modules: Promise<Uint8Array>;
}

/** Return Pyodide, in which the modules can be imported. */
export async function loadInterpreter({ load, folder, packages, modules }: Parts): Promise<PyodideAPI> {
  const [pyodide, files, zipped] = await Promise.all([
    load({
      indexURL: folder,
      env: { PYTHONPATH: `${PACKAGES}:${MODULES}`, PYTHONDONTWRITEBYTECODE: '1' },
    }),
    packages.then((archive) => unzipSync(archive)),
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
  return pyodide;
}

/** Import the site's code, and return the function that answers a call. It throws only if Python has crashed. */
export function answerer(pyodide: PyodideAPI): (call: Call) => Reply {
  const { answer } = pyodide.pyimport('fedbus.tools.sites.tab.bridge');
  return ({ method, json, buffers }) => {
    const reply: PyIterable = answer(method, json, buffers);
    try {
      const [hasRaised, text, ...results] = [...reply] as [boolean, string, ...PyBuffer[]];
      return hasRaised ? { raised: JSON.parse(text) } : { answer: { json: text, buffers: results.map(copyOut) } };
    } finally {
      reply.destroy();
    }
  };
}

function copyOut(result: PyBuffer): ArrayBuffer {
  const view = result.getBuffer('u8');
  const copy = view.data.slice();
  view.release();
  result.destroy();
  return copy.buffer;
}
