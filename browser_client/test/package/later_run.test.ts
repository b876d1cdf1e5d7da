import { expect, onTestFinished, test, vi } from 'vitest';
import { beginsWithVisitors } from '../../src/package/element/later_run';

vi.mock('../../src/package/element/outage', () => ({ pauseAfter: async () => undefined }));

const OPEN = { run: 'shop', status: 'running' };
const OVER = { run: 'old', status: 'finished' };

/** Each response to `GET /runs` is a list, or the status of a failure. */
test.each<[string, (object[] | number)[], boolean]>([
  ['a run with visitors begins after an outage', [[], 503, [], [{ ...OPEN, has_visitors: true }]], true],
  ['a run with visitors follows a finished run', [[OVER], [OVER, { ...OPEN, has_visitors: true }]], true],
  ['another kind of run begins', [[], [OPEN]], false],
  ['the token is revoked', [[], 401], false],
])('a page waits until %s', async (_, responses, hasVisitors) => {
  vi.stubGlobal('fetch', async (url: string) => {
    if (url.endsWith('client.json')) return Response.json({ origin_allowed: true });
    const next = responses.shift()!;
    return typeof next === 'number' ? new Response('', { status: next }) : Response.json(next);
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  expect(await beginsWithVisitors('https://gateway.invalid/', 'token', () => true)).toBe(hasVisitors);
  expect(responses).toEqual([]);
});
