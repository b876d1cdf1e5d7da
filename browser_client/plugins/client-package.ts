/**
 * Writes the folder `package` of the build: description, types and licences of the npm package `fedbus-client`.
 *
 * `agents/gateway/client_package.py` packs it with the scripts and binaries, and adds the version.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'vite';

const ROOT = fileURLToPath(new URL('..', import.meta.url));

/** The libraries in the package's scripts, apart from onnxruntime-web. */
const LIBRARIES = [
  '@hpke/common',
  '@hpke/core',
  '@hpke/dhkem-x25519',
  '@huggingface/tokenizers',
  '@noble/curves',
  '@noble/hashes',
  'fflate',
];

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

function licences(mit: string): string {
  const section = (name: string, licence: string): string => {
    const { version } = JSON.parse(read(ROOT, 'node_modules', name, 'package.json')) as { version: string };
    return `## ${name} ${version}\n\n\`\`\`text\n${licence.trim()}\n\`\`\`\n`;
  };
  // onnxruntime-web has no licence file. Its scripts name this licence and holder.
  const ort = mit.replace(/^Copyright .*/m, 'Copyright (c) Microsoft Corporation');
  return [
    '# Libraries in fedbus-client\n',
    section('onnxruntime-web', ort),
    'Its binaries contain further libraries: https://github.com/microsoft/onnxruntime/blob/main/ThirdPartyNotices.txt\n',
    ...LIBRARIES.map((name) => section(name, read(ROOT, 'node_modules', name, 'LICENSE'))),
  ].join('\n');
}

export function clientPackagePlugin(): Plugin {
  return {
    name: 'fedbus:client-package',
    generateBundle() {
      const emit = (path: string, source: string) =>
        this.emitFile({ type: 'asset', fileName: `package/${path}`, source });
      const licence = read(ROOT, '..', 'LICENSE');
      for (const name of readdirSync(join(ROOT, 'package'))) emit(name, read(ROOT, 'package', name));
      emit('LICENSE', licence);
      emit('THIRD_PARTY_LICENSES.md', licences(licence));
      for (const [path, text] of types()) emit(`types/${path}`, text);
    },
  };
}
