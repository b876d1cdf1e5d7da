/** Start Python in a worker. */
import files from 'virtual:python-files';
import { PythonInWorker } from './in_worker.ts';
import type { Python, PythonOptions } from './python.ts';

/** About the size of the modules of fedbus, which the gateway packs. */
const MODULES_BYTES = 900_000;

/** About how many bytes the first start downloads. */
export const downloadBytes: number = files.sentBytes + MODULES_BYTES;

/** Start Python. It loads at once, and the browser keeps its files for the next start. */
export function startPython({ gateway = location.href, onDownload }: PythonOptions = {}): Python {
  const worker = new Worker(new URL('./worker.ts', import.meta.url), { type: 'module', name: 'python' });
  const start = {
    folder: new URL(files.folder, location.href).href,
    modules: new URL('fedbus-tab.zip', gateway).href,
  };
  const fetchedBytes = files.fetchedBytes + MODULES_BYTES;
  const python = new PythonInWorker(worker, start, (bytes) => onDownload?.(Math.min(bytes / fetchedBytes, 0.99)));
  python.ready.then(
    () => onDownload?.(1),
    () => {},
  );
  return python;
}
