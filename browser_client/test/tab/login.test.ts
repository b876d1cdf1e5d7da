import { afterEach, expect, test, vi } from 'vitest';
import { GatewayApi } from '../../src/gateway/api';
import { offerLogin } from '../../src/tab/login';

const TOKENS: Readonly<Record<string, object>> = {
  admin: { role: 'admin' },
  newAdmin: { role: 'admin' },
  train: { role: 'train' },
  watch: { role: 'watch' },
  phone: { role: 'train', only: 'training' },
  newPhone: { role: 'train', only: 'training' },
  visitor: { role: 'train', run: 'shop' },
};

async function gateway(_: URL, { headers }: RequestInit): Promise<Response> {
  const token = new Headers(headers).get('authorization')!.replace('Bearer ', '');
  if (token === 'unanswered') throw new TypeError('Failed to fetch');
  if (!(token in TOKENS)) return new Response('wrong token [token]', { status: 401 });
  return Response.json({ ...TOKENS[token], steers: true });
}

afterEach(() => void vi.unstubAllGlobals());

test.each([
  ['admin', 'phone', 'admin'],
  ['admin', 'visitor', 'admin'],
  ['admin', 'train', 'admin'],
  ['watch', 'phone', 'watch'],
  ['unanswered', 'phone', 'unanswered'],
  ['admin', 'newAdmin', 'newAdmin'],
  ['phone', 'admin', 'admin'],
  ['phone', 'newPhone', 'newPhone'],
  ['revoked', 'phone', 'phone'],
])('the login %s and a link with %s leave %s for new tabs', async (before, linked, after) => {
  vi.stubGlobal('fetch', gateway);
  let login = before;
  const api = new GatewayApi('http://gateway.test/', linked);
  const shared = { getItem: () => login, setItem: (_: string, token: string) => void (login = token) };
  await Promise.allSettled([offerLogin(api, await api.me(), shared)]);
  expect(login).toBe(after);
});
