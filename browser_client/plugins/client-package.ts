/**
 * Writes the folder `package` of the build: description, types and licence of the npm package `fedbus-client`.
 *
 * `agents/gateway/routes/client_package.py` packs it with the scripts and binaries, and adds the version.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'vite';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

/** The name of a module in an import or export of a declaration file, which tsc writes in either kind of quotes. */
const SPECIFIER = /(?<=^(?:import|export)\b[^'"\n]*\bfrom ['"]|^import ['"]|^(?!\s*\/?\*).*\bimport\(['"])[^'"]+/gm;

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');

/**
 * Return these declaration files of a folder and all that they import, by path.
 *
 * Imports then end in `.js`, which every kind of module resolution accepts. An import of a library is an error, because
 * the package has no dependencies.
 */
export function declarations(folder: string, entries: readonly string[]): Map<string, string> {
  const files = new Map(entries.map((path) => [path, '']));
  // The loop also visits the files that it adds to the map.
  for (const path of files.keys()) {
    const text = read(folder, path).replace(SPECIFIER, (specifier) => {
      if (!specifier.startsWith('.')) throw new Error(`the public types in ${path} must not depend on ${specifier}`);
      const module = specifier.replace(/\.[jt]sx?$/, '');
      const imported = posix.join(posix.dirname(path), `${module}.d.ts`);
      if (!files.has(imported)) files.set(imported, '');
      return `${module}.js`;
    });
    files.set(path, text);
  }
  return files;
}

function types(): Map<string, string> {
  const folder = mkdtempSync(join(tmpdir(), 'fedbus-types-'));
  try {
    const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
    const options = ['--project', join(ROOT, 'tsconfig.package.json'), '--outDir', folder];
    const { status, stdout, stderr } = spawnSync(process.execPath, [tsc, ...options], { encoding: 'utf8' });
    if (status !== 0) throw new Error(`tsc cannot write the types of fedbus-client:\n${stdout}${stderr}`);
    return declarations(folder, ['package/client.d.ts', 'package/element.d.ts']);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

export function clientPackagePlugin(): Plugin {
  return {
    name: 'fedbus:client-package',
    generateBundle() {
      const emit = (path: string, source: string) =>
        this.emitFile({ type: 'asset', fileName: `package/${path}`, source });
      for (const name of readdirSync(join(ROOT, 'package'))) emit(name, read(ROOT, 'package', name));
      emit('LICENSE', read(ROOT, '..', 'LICENSE'));
      for (const [path, text] of types()) emit(`types/${path}`, text);
    },
  };
}
