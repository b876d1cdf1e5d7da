/** Start Python in a worker. */
import { type Python, type PythonOptions, PythonStopped } from './python.ts';

/** About how many bytes the first start downloads. */
export const downloadBytes: number = 11_000_000;

/** Start Python. It loads at once, and the browser keeps its files for the next start. */
export function startPython(_options: PythonOptions = {}): Python {
  throw new PythonStopped('This build of the page has no Python.');
}
