/** Python of a tab under Node, with the modules of this checkout. */
import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { loadPyodide, type PyodideAPI } from 'pyodide';
import { pythonFolder } from '../../../plugins/python-files.ts';
import { PythonInWorker, type PythonWorker } from '../../../src/site/python/in_worker.ts';
import { answerer, loadInterpreter } from '../../../src/site/python/interpreter.ts';
import type { Call, FromWorker, Start } from '../../../src/site/python/messages.ts';
import type { Python } from '../../../src/site/python/python.ts';

export const CPYTHON = join(import.meta.dirname, '../../../../.venv/bin/python');
/** A time limit for a start, which may have to make Python's files first. */
export const START_MS = 240_000;

/** Return a new Pyodide in which numpy, pydantic and the tab's modules can be imported. */
export async function nodeInterpreter(): Promise<PyodideAPI> {
  const folder = await pythonFolder();
  const modules = execFileSync(CPYTHON, ['-m', 'fedbus.agents.gateway.tab_modules'], { maxBuffer: Infinity });
  const read = (name: string) => readFile(join(folder, name));
  return loadInterpreter({ load: loadPyodide, folder, read, modules: Promise.resolve(modules) });
}

/** Start Python in this thread. A start takes seconds, so tests should share one. */
export function startNodePython(interpreter: Promise<PyodideAPI> = nodeInterpreter()): Python {
  const send = (data: FromWorker): unknown => worker.onmessage!.call(worker as Worker, { data } as MessageEvent);
  const started = interpreter.then(answerer);
  const worker: PythonWorker = {
    onmessage: null,
    onerror: null,
    terminate() {},
    postMessage(message: Start | Call) {
      const replied = started.then((answer) => send('method' in message ? answer(message) : { isReady: true }));
      replied.catch((error) => send({ failure: 'start', detail: String(error) }));
    },
  };
  return new PythonInWorker(worker, { folder: '', modules: '' }, () => {});
}
