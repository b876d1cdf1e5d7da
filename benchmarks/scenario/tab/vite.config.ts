/** Build the benchmark's page as the browser client's page for tests is built. */
import { fileURLToPath } from 'node:url';
import page from '../../../browser_client/vite.config.ts';

const root = fileURLToPath(new URL('.', import.meta.url));

export default async (env: Parameters<typeof page>[0]) => {
  const config = await page({ ...env, mode: 'harness' });
  return { ...config, root, build: { ...config.build, rolldownOptions: { input: `${root}index.html` } } };
};
