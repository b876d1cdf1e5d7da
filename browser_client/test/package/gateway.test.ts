import { expect, onTestFinished, test, vi } from 'vitest';
import { Gateway } from '../../src/package/gateway';

test('a run at sites is not offered to a page', async () => {
  const lines = [
    { run: 'heart', status: 'running', is_at_sites: true },
    { run: 'shop', status: 'running' },
  ];
  vi.stubGlobal('fetch', async () => Response.json(lines));
  onTestFinished(() => void vi.unstubAllGlobals());
  const { open } = await new Gateway('https://gateway.invalid/', '').runs(false);
  expect(open.map(({ run }) => run)).toEqual(['shop']);
});
