/**
 * Collects the libraries that a build contains, and writes their licence notices.
 *
 * Vite's option `build.license` sees only the modules of one bundle. The page also has workers, further bundles, copied
 * binaries and compiled kernels, and a single HTML file has to carry its notices within it.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { strFromU8, unzipSync } from 'fflate';
import type { Plugin } from 'vite';
import { wheels } from './python-files.ts';

/** The folders of npm packages. */
export type Libraries = Set<string>;

interface Library {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly folder: string;
}

const ROOT = join(import.meta.dirname, '..');
/** The folder of the notices that npm packages lack. */
const STORED = join(ROOT, 'licenses');
const NOTICES = 'THIRD_PARTY_LICENSES.md';
const ORT = 'onnxruntime-web';
const PYODIDE = 'pyodide';
const PACKAGE_FOLDER = /^.*\/node_modules\/(@[^/]+\/)?[^/]+/;
const LICENCE_FILE = /^(licen[cs]e|notice|copying|third-party-license)/i;
/** The tools that add code of their own, each with a part of the ids of such modules. */
const TOOLS = { assemblyscript: '/kernels/build/', rolldown: '\0rolldown/', vite: '\0vite/' };
/** The rest of Vite's licence file is about libraries that only run during the build. */
const END_OF_VITES_LICENCE = '\n# Licenses of bundled dependencies';

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8').replaceAll('\r\n', '\n');
const installed = (name: string): string => join(ROOT, 'node_modules', name);
const section = (title: string, text: string): string => `## ${title}\n\n\`\`\`text\n${text.trim()}\n\`\`\`\n`;

/** Return the folder of the package that a module or file comes from, or undefined if it is part of fedbus. */
function libraryOf(id: string): string | undefined {
  const path = id.replaceAll('\\', '/');
  for (const [tool, part] of Object.entries(TOOLS)) {
    if (path.includes(part)) return installed(tool);
  }
  return PACKAGE_FOLDER.exec(path)?.[0];
}

/** Add the libraries in the output of a build to `libraries`. */
export function collectLibrariesPlugin(libraries: Libraries): Plugin {
  return {
    name: 'fedbus:collect-libraries',
    enforce: 'post',
    generateBundle(_, bundle) {
      for (const file of Object.values(bundle)) {
        const sources = file.type === 'chunk' ? file.moduleIds : file.originalFileNames;
        for (const source of sources) {
          const folder = libraryOf(source);
          if (folder !== undefined) libraries.add(folder);
        }
      }
    },
  };
}

function licenceOf({ name, folder }: Library): string {
  if (name === ORT) return read(STORED, 'onnxruntime.txt');
  if (name === PYODIDE) return read(STORED, 'pyodide.txt');
  const files = readdirSync(folder).filter((file) => LICENCE_FILE.test(file));
  if (files.length === 0) throw new Error(`${name} has no licence file. Store its notice in ${STORED}, like ${ORT}.`);
  const texts = files.sort().map((file) => read(folder, file));
  return texts.join('\n').split(END_OF_VITES_LICENCE)[0]!;
}

/** Return the sections on what is compiled into these versions of onnxruntime-web. */
function withinOrt(versions: readonly string[]): string[] {
  if (versions.length === 0) return [];
  const sections = [
    `# Within the binaries of ${ORT}\n`,
    'The file cmake/deps.txt of https://github.com/microsoft/onnxruntime says where to get their sources.\n',
    section('musl', read(STORED, 'musl.txt')),
  ];
  for (const version of versions) {
    const file = join(STORED, `onnxruntime-${version}.txt`);
    if (!existsSync(file)) throw new Error(`${file} is missing. The README beside it says where to get it.`);
    sections.push(section(`Notices of onnxruntime ${version}`, read(file)));
  }
  return sections;
}

/** Return the sections on the wheels of Python in a tab. */
function ofWheels(): string[] {
  return wheels().map((wheel) => {
    const [name, version] = basename(wheel).split('-');
    const files = unzipSync(readFileSync(wheel), { filter: (file) => file.name.includes('.dist-info/licenses/') });
    const texts = Object.values(files).map((file) => strFromU8(file).replaceAll('\r\n', '\n'));
    if (!texts.some(Boolean)) throw new Error(`${wheel} has no licence file.`);
    return section(`${name} ${version} (wheel)`, texts.filter(Boolean).join('\n'));
  });
}

/** Return the notices of these libraries as Markdown. Throws if a notice is missing. */
export function notices(folders: Iterable<string>): string {
  const byTitle = new Map<string, Library>();
  for (const folder of folders) {
    const library = { ...JSON.parse(read(folder, 'package.json')), folder } as Library;
    byTitle.set(`${library.name} ${library.version} (${library.license})`, library);
  }
  const sections = ['# Libraries that fedbus bundles\n'];
  const ortVersions = [];
  for (const title of [...byTitle.keys()].sort()) {
    const library = byTitle.get(title)!;
    sections.push(section(title, licenceOf(library)));
    if (library.name === PYODIDE) sections.push(section('Within Pyodide', read(STORED, 'python.txt')), ...ofWheels());
    if (library.name === ORT) ortVersions.push(library.version);
  }
  return [...sections, ...withinOrt(ortVersions)].join('\n');
}

/** Write the notices of the page's whole folder, and those of the npm package, once all bundles are built. */
export function writeNoticesPlugin(inPage: Libraries, inClient: Libraries): Plugin {
  return {
    name: 'fedbus:write-notices',
    writeBundle({ dir }) {
      writeFileSync(join(dir!, NOTICES), notices([...inPage, ...inClient]));
      // The package's scripts do not contain the engine. It is packed with the page's copy.
      writeFileSync(join(dir!, 'package', NOTICES), notices([...inClient, installed(ORT)]));
    },
  };
}
