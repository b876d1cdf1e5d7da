/**
 * Build configuration. URLs are relative, so that the page works under any path. Nothing is inlined, so that it runs
 * under a strict Content-Security-Policy.
 */
/// <reference types="vitest/config" />
import { defaultClientConditions, defineConfig, type Plugin } from 'vite';
import { clientBundlesPlugin } from './plugins/client-bundles.ts';
import { clientPackagePlugin } from './plugins/client-package.ts';
import { compressedPlugin } from './plugins/compressed.ts';
import { copyOrtPlugin } from './plugins/copy-ort.ts';
import { collectLibrariesPlugin, type Libraries, writeNoticesPlugin } from './plugins/licences.ts';
import { oneFilePlugin } from './plugins/one-file.ts';
import { patchOrtPlugin } from './plugins/patch-ort.ts';
import { pythonFilesPlugin } from './plugins/python-files.ts';

/**
 * The HTML files of each build mode: dashboard, lesson, review and site, the viewer for reports, the kept model of a
 * lesson, and the harness for browser tests.
 */
const PAGES: Readonly<Record<string, string[]>> = {
  production: ['index.html', 'lesson.html', 'review.html', 'site.html'],
  viewer: ['viewer.html'],
  kept: ['kept.html'],
  harness: ['harness.html', 'harness/site.html'],
};
/** The modes that build a single file, which works without a server. */
const ONE_FILE = ['viewer', 'kept'];

/** The libraries in the page with its workers, and in the scripts of fedbus-client. The build fills both sets. */
const inPage: Libraries = new Set();
const inClient: Libraries = new Set();

const commonPlugins = (): Plugin[] => [patchOrtPlugin(), collectLibrariesPlugin(inPage)];

function outputPlugins(mode: string): Plugin[] {
  if (ONE_FILE.includes(mode)) return [oneFilePlugin(mode === 'kept', inPage)];
  if (mode !== 'production') return [copyOrtPlugin()];
  return [
    copyOrtPlugin(),
    clientBundlesPlugin(inClient),
    clientPackagePlugin(),
    writeNoticesPlugin(inPage, inClient),
    compressedPlugin(),
  ];
}

export default defineConfig(({ mode }) => ({
  base: './',
  plugins: [...commonPlugins(), pythonFilesPlugin(), ...outputPlugins(mode)],
  worker: { format: 'es', plugins: commonPlugins },
  // Select the builds of onnxruntime-web that load their binaries from the page's folder. The kept model has none.
  resolve: mode === 'kept' ? {} : { conditions: ['onnxruntime-web-use-extern-wasm', ...defaultClientConditions] },
  // In Firefox, onnxruntime-web throws while it is imported if its own URL begins with `file:`.
  define: mode === 'kept' ? { 'import.meta.url': '"about:blank"' } : {},
  optimizeDeps: { exclude: ['onnxruntime-web', 'onnxruntime-web-training'] },
  build: {
    target: 'es2022',
    assetsInlineLimit: 0,
    modulePreload: false,
    reportCompressedSize: false,
    chunkSizeWarningLimit: 1_000,
    // A single file is written to the same folder as the page, which is built first.
    emptyOutDir: !ONE_FILE.includes(mode),
    copyPublicDir: !ONE_FILE.includes(mode),
    rolldownOptions: { input: PAGES[mode] ?? 'index.html', checks: { bundlerTimings: false } },
  },
  // A process for each file would take three times as long.
  test: { include: ['test/**/*.test.ts'], environment: 'node', isolate: false },
}));
