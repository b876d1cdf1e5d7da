/**
 * Builds the modules of fedbus-client into the folder of the page, beside the engines' files. Each is one file, whose
 * name has no hash, so that other websites can link to it and their bundlers can copy it.
 */
import { join } from 'node:path';
import { build, type Plugin } from 'vite';
import * as ENGLISH from '../src/package/words/english.ts';
import { collectLibrariesPlugin, type Libraries } from './licences.ts';

const SOURCES = join(import.meta.dirname, '..', 'src');
/** The source of each file. A file imports the others instead of containing them, unless it is a worker. */
const BUNDLES = {
  'client.js': 'package/client.ts',
  'client-element.js': 'package/element.ts',
  'client-run.js': 'package/visit.ts',
  'client-sw.js': 'package/service_worker.ts',
  'client-views.js': 'package/element/views.ts',
  'client-visitor.js': 'package/visitor/visitor.ts',
  'client-worker.js': 'package/worker/main.ts',
};

/** The element checks the keys of a page's words before it has loaded its own sentences. */
const WORD_KEYS = Object.keys(Object.assign({}, ...Object.values(ENGLISH))).join(' ');

async function bundle(fileName: string, source: string, outDir: string, libraries: Libraries): Promise<void> {
  const entry = join(SOURCES, source);
  const others: Plugin = {
    name: 'fedbus:other-bundles',
    enforce: 'pre',
    async resolveId(id, importer) {
      const resolved = importer === undefined ? null : await this.resolve(id, importer);
      for (const [otherFile, otherSource] of Object.entries(BUNDLES)) {
        if (join(SOURCES, otherSource) === resolved?.id) return { id: `./${otherFile}`, external: true };
      }
      return resolved;
    },
  };
  await build({
    configFile: false,
    // Shared modules leave code out in this mode.
    mode: 'package',
    logLevel: 'warn',
    publicDir: false,
    plugins: [others, collectLibrariesPlugin(libraries)],
    define: { WORD_KEYS: JSON.stringify(WORD_KEYS) },
    build: {
      target: 'es2022',
      outDir,
      emptyOutDir: false,
      reportCompressedSize: false,
      // `importScripts` needs a classic script, whose names must not collide with those of the website's service
      // worker.
      lib: { entry, formats: [fileName === 'client-sw.js' ? 'iife' : 'es'], name: 'fedbus', fileName: () => fileName },
      rolldownOptions: {
        output: { codeSplitting: false, minify: true, comments: false },
        makeAbsoluteExternalsRelative: false,
        checks: { bundlerTimings: false },
      },
    },
  });
}

/** Build the bundles, and add what they contain to `libraries`. */
export function clientBundlesPlugin(libraries: Libraries): Plugin {
  return {
    name: 'fedbus:client-bundles',
    writeBundle: {
      order: 'pre',
      sequential: true,
      async handler({ dir }) {
        await Promise.all(
          Object.entries(BUNDLES).map(([fileName, source]) => bundle(fileName, source, dir!, libraries)),
        );
      },
    },
  };
}
