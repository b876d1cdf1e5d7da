/** The rules of a tab's protocol that a well-behaved gateway does not exercise. */
import { afterEach, expect, test, vi } from 'vitest';
import { addMask } from '../../../src/privacy/masks';
import { PROTOCOL_VERSION } from '../../../src/schemas/generated/constants';
import type { Task, TaskProtection, TaskSpec } from '../../../src/schemas/generated/protocol';
import { Outbox } from '../../../src/site/coordinator/outbox';
import { pack, promisesFor } from '../../../src/site/coordinator/packing';
import { Requests } from '../../../src/site/coordinator/requests';
import { findSite } from '../../../src/site/coordinator/site_runs';
import { openSeal, protectionOf } from '../../privacy/helpers';

const ACCESS = { gateway: 'http://127.0.0.1/', token: 'fb_secret', device: 'here' };
const TASK = { run: 'r', round: 1, user: 'bern', spec: { sha256: '0'.repeat(64), size: 1 } } as Task;
const specWith = (protection: TaskProtection): TaskSpec =>
  ({ run: 'r', round: 1, personal: [], protection }) as unknown as TaskSpec;

function answerWith(...responses: Response[]) {
  const fake = vi.fn<typeof fetch>(async () => responses.shift()!);
  vi.stubGlobal('fetch', fake);
  return fake;
}

afterEach(() => vi.unstubAllGlobals());

test('masks hide sums beyond 2**53, and removing them gives every bit back', async () => {
  const sums = BigInt64Array.of(2n ** 62n + 1n, -(2n ** 60n) - 3n, 7n);
  const { terms } = await promisesFor(TASK, specWith(protectionOf({ noise: 0 })));
  const { bytes, attached } = await pack({ sums, examples: 30, stamp: '' }, TASK, terms);

  const masks = new Uint32Array(bytes.length / 4);
  for (const [index, { name }] of terms!.helpers.entries()) {
    await addMask(masks, await openSeal(attached.seals![index]!, TASK, name));
  }
  const masked = new BigInt64Array(bytes.buffer);
  const unmasked = masked.map((value, index) => value - new BigInt64Array(masks.buffer)[index]!);
  expect([...unmasked]).toEqual([2n ** 62n + 1n, -(2n ** 60n) - 3n, 7n, 0n, 0n, 0n]);
  expect(masked[2]).not.toBe(7n);
  expect(attached.metrics).toMatchObject({ examples: 1, trained_images: 0 });
});

test('a task is refused if a statement is altered, or promises noise', async () => {
  const honest = protectionOf({ noise: 0 });
  const helpers = honest.helpers.map((signed) => ({ ...signed, statement: `${signed.statement} ` }));
  await expect(promisesFor(TASK, specWith({ ...honest, helpers }))).rejects.toThrow('signature');
  await expect(promisesFor(TASK, specWith(protectionOf({ noise: 1 })))).rejects.toThrow('noise');
});

test.each([
  new Response('this site must upgrade fedbus [version]', { status: 400 }),
  Response.json({ site: 'bern', runs: [], protocol: PROTOCOL_VERSION - 1 }),
])('another version is refused after one request', async (response) => {
  const fake = answerWith(response);
  await expect(findSite(ACCESS)).rejects.toMatchObject({ kind: 'version' });
  expect(fake).toHaveBeenCalledOnce();
});

test('an expired link is named as such', async () => {
  answerWith(new Response('the token has expired [token]', { status: 401 }));
  const request = new Requests(ACCESS).text('site/runs', {}, new AbortController().signal);
  await expect(request).rejects.toThrow('This link has expired. Ask the coordinator for a new link.');
});

test("a hotspot's login page is an outage, and no refusal", async () => {
  const login = new Response('<p>Log in [token]', { status: 401, headers: { 'content-type': 'text/html' } });
  answerWith(login, Response.json({ site: 'bern', runs: [], protocol: PROTOCOL_VERSION }));
  const onOffline = vi.fn();
  expect(await findSite(ACCESS, onOffline)).toBe('bern');
  expect(onOffline).toHaveBeenCalledOnce();
});

test('nothing is posted if the log fails, or if the approval ends while it is written', async () => {
  const fake = answerWith();
  const outbox = new Outbox(new Requests(ACCESS), new AbortController().signal);
  await expect(outbox.post(() => Promise.reject(new Error('full')), 'site/joined', '{}')).rejects.toThrow('full');
  let isApproved = true;
  const withdraw = async (): Promise<void> => {
    isApproved = false;
  };
  expect(await outbox.post(withdraw, 'site/evaluations', '{}', () => isApproved)).toBe(false);
  expect(fake).not.toHaveBeenCalled();
});
