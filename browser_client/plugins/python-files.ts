/** Makes the files of Python in a tab (python/README.md). A build gets them if it imports `virtual:python-files`. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import type { Plugin } from 'vite';

const ROOT = join(import.meta.dirname, '..');
const SOURCES = join(ROOT, 'python');
const BUILT = join(SOURCES, 'build');
const WHEELS = join(BUILT, 'wheels');
export const PYODIDE = join(ROOT, 'node_modules', 'pyodide');
const COPIED = ['pyodide.mjs', 'pyodide.asm.mjs', 'pyodide.asm.wasm'];
const PACKED = ['python_stdlib.zip', 'packages.zip'];
const KERNELS = ['kernels/matrices.ts', 'kernels/eigenvectors.ts'];
const LOCK = 'pyodide-lock.json';
/** About the share of the files that is left by compression. */
const COMPRESSED_SHARE = 0.31;
const MODULE = 'virtual:python-files';

const sha256 = (content: Buffer): string => createHash('sha256').update(content).digest('hex');

/** Return the downloaded wheels that requirements.txt names, or undefined if one is missing or damaged. */
function presentWheels(): string[] | undefined {
  const pinned = fs.readFileSync(join(SOURCES, 'requirements.txt'), 'utf8').match(/(?<=sha256:)\w+/g)!;
  const paths = fs.globSync('*.whl', { cwd: WHEELS }).map((name) => join(WHEELS, name));
  const byHash = new Map(paths.map((path) => [sha256(fs.readFileSync(path)), path]));
  return pinned.every((hash) => byHash.has(hash)) ? pinned.map((hash) => byHash.get(hash)!) : undefined;
}

function pythonWithPip(): string {
  const candidates = [process.env.PYTHON_WITH_PIP, join(ROOT, '..', '.venv', 'bin', 'python'), 'python3', 'python'];
  const found = candidates.find((python) => python && spawnSync(python, ['-c', 'import pip']).status === 0);
  if (found) return found;
  throw new Error('The build needs a Python with pip to download wheels. Install one, or set PYTHON_WITH_PIP.');
}

/** Return the paths of the wheels. The first call downloads them. */
export function wheels(): string[] {
  const present = presentWheels();
  if (present) return present;
  spawnSync(pythonWithPip(), [join(SOURCES, 'download.py'), WHEELS], { stdio: 'inherit' });
  const downloaded = presentWheels();
  if (downloaded) return downloaded;
  throw new Error('pip could not download the wheels of python/requirements.txt. Correct its error, and build again.');
}

async function pack(folder: string): Promise<void> {
  const { loadPyodide } = await import('pyodide');
  const paths = wheels();
  // Sets in bytecode are ordered by their hashes.
  const pyodide = await loadPyodide({ indexURL: PYODIDE, env: { PYTHONHASHSEED: '0' } });
  pyodide.FS.mkdir('/wheels');
  pyodide.FS.mkdir('/out');
  paths.forEach((path, index) => pyodide.FS.writeFile(`/wheels/${index}.whl`, fs.readFileSync(path)));
  pyodide.runPython(fs.readFileSync(join(SOURCES, 'pack.py'), 'utf8'));
  for (const name of PACKED) {
    fs.writeFileSync(join(folder, name), pyodide.FS.readFile(`/out/${name}`));
  }
  for (const name of COPIED) fs.copyFileSync(join(PYODIDE, name), join(folder, name));
  // Without a list of packages, Pyodide cannot download any.
  const { info } = JSON.parse(fs.readFileSync(join(PYODIDE, LOCK), 'utf8'));
  fs.writeFileSync(join(folder, LOCK), JSON.stringify({ info, packages: {} }));
}

function compileKernels(folder: string): void {
  const compiler = join(ROOT, 'node_modules', 'assemblyscript', 'bin', 'asc.js');
  const options = ['-O3', '--runtime', 'stub', '--enable', 'simd', '--noAssert', '--importMemory', '--noExportMemory'];
  const command = [compiler, KERNELS[0]!, ...options, '--outFile', join(folder, 'matrices.wasm')];
  execFileSync(process.execPath, command, { cwd: ROOT, stdio: 'inherit' });
}

function folderName(): string {
  const own = ['python/requirements.txt', 'python/pack.py', 'plugins/python-files.ts', ...KERNELS].map((name) =>
    join(ROOT, name),
  );
  const inputs = [join(PYODIDE, 'package.json'), ...own];
  return `python-${sha256(Buffer.concat(inputs.map((path) => fs.readFileSync(path)))).slice(0, 8)}`;
}

/** Return the folder with Python's files. It is made once for each version of them. */
export async function pythonFolder(): Promise<string> {
  const folder = join(BUILT, folderName());
  if (fs.existsSync(folder)) return folder;
  fs.mkdirSync(WHEELS, { recursive: true });
  const unfinished = fs.mkdtempSync(join(BUILT, 'unfinished-'));
  try {
    compileKernels(unfinished);
    await pack(unfinished);
    // Another process may have been faster.
    if (!fs.existsSync(folder)) fs.renameSync(unfinished, folder);
  } finally {
    fs.rmSync(unfinished, { recursive: true, force: true });
  }
  return folder;
}

/** Provide the module `virtual:python-files`, and emit the files that it describes. */
export function pythonFilesPlugin(): Plugin {
  return {
    name: 'fedbus:python-files',
    resolveId: (id) => (id === MODULE ? `\0${MODULE}` : undefined),
    async load(id) {
      if (id !== `\0${MODULE}`) return undefined;
      const built = await pythonFolder();
      const folder = `assets/${folderName()}/`;
      let fetchedBytes = 0;
      let sentBytes = 0;
      for (const name of fs.readdirSync(built)) {
        const source = fs.readFileSync(join(built, name));
        if (!name.endsWith('.mjs')) fetchedBytes += source.length;
        sentBytes += Math.round(source.length * COMPRESSED_SHARE);
        if (this.environment.mode !== 'build') continue;
        this.emitFile({ type: 'asset', fileName: folder + name, originalFileName: join(PYODIDE, name), source });
      }
      return `export default ${JSON.stringify({ folder, fetchedBytes, sentBytes })};`;
    },
  };
}
