/** Build the benchmark's page with the browser client's engines and, if they are installed, the other libraries. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import page from '../../../browser_client/vite.config.ts';

const root = fileURLToPath(new URL('.', import.meta.url));

export default async (env: Parameters<typeof page>[0]) => {
  // The production mode also packs fedbus-client and writes licence notices. This page is never distributed.
  const clientConfig = await page({ ...env, mode: 'harness' });
  // Without the packages of the other libraries, only the client's engines are measured.
  const external = existsSync(`${root}node_modules`) ? [] : [/^@(tensorflow|jax-js)\//];
  return {
    ...clientConfig,
    root,
    worker: { ...clientConfig.worker, rolldownOptions: { external } },
    // TensorFlow.js starts its threads from the source text of a function, so names must not be minified.
    build: { ...clientConfig.build, minify: false, rolldownOptions: { input: `${root}index.html` } },
  };
};
