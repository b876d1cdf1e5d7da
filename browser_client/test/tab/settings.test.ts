import { describe, expect, test } from 'vitest';
import { socketUrl } from '../../src/gateway/address';
import { NAME } from '../../src/schemas/generated/constants';
import { type BrowserEnvironment, readSettings, type Settings } from '../../src/tab/settings';

function memory(): BrowserEnvironment['session'] {
  const kept = new Map<string, string>();
  return { getItem: (key) => kept.get(key) ?? null, setItem: (key, value) => void kept.set(key, value) };
}

const read = (href: string, changes: Partial<BrowserEnvironment> = {}): Settings =>
  readSettings({
    href,
    session: memory(),
    shared: memory(),
    isolated: true,
    processors: 8,
    random: () => 0.5,
    ...changes,
  });

describe('settings', () => {
  test.each([
    ['http://h:8700/', 'http://h:8700/', 'ws://h:8700/ws'],
    ['https://h/sub/index.html?x=1#token=t', 'https://h/sub/', 'wss://h/sub/ws'],
    ['http://h/?gateway=https://g:1', 'https://g:1/', 'wss://g:1/ws'],
    ['http://h/?gateway=ws://g:1/base/ws', 'http://g:1/base/', 'ws://g:1/base/ws'],
    ['http://h/?gateway=/other/', 'http://h/other/', 'ws://h/other/ws'],
  ])('the gateway of %s is %s', (href, gateway, socket) => {
    expect(read(href).gateway).toBe(gateway);
    expect(socketUrl(gateway)).toBe(socket);
  });

  test('token and generated name survive a reload, and a name in the address takes precedence', () => {
    const storage = memory();
    const first = read('http://h/#token=s%2Bt', { session: storage });
    expect(first.token).toBe('s+t');
    expect(first.client).toMatch(NAME);
    const second = read('http://h/', { session: storage, random: () => 0.9 });
    expect([second.token, second.client]).toEqual([first.token, first.client]);
    expect(read('http://h/?client=me', { session: storage }).client).toBe('me');
  });

  test.each([
    ['#token=t', ''],
    ['#token=t&protected=1', '#/?protected=1'],
    ['#/train?token=t&protected=1', '#/train?protected=1'],
  ])('the fragment %s becomes %j', (hash, address) => {
    expect(read(`http://h/${hash}`).address).toBe(address);
  });

  test('an invalid name is replaced', () => {
    expect(read('http://h/?client=a/b').client).toMatch(NAME);
  });

  test.each([
    ['', true, 8, [2, 1, 4]],
    ['', true, 4, [2, 1]],
    ['', true, 2, [2, 1]],
    ['', true, 1, [1]],
    ['', false, 8, [1]],
    ['?threads=4', true, 8, [4]],
    ['?threads=64', true, 8, [8]],
    ['?threads=0', true, 8, [1]],
    ['?threads=many', true, 8, [1]],
    ['?threads=4', false, 8, [1]],
  ])('with %j, isolated %s, on %d processors it chooses from %j threads', (query, isolated, processors, threads) => {
    expect(read(`http://h/${query}`, { isolated, processors }).threads).toEqual(threads);
  });

  test('the engine comes from the address, or is chosen by the trainer', () => {
    expect(read('http://h/?engine=ort-training').engine).toBe('ort-training');
    expect(read('http://h/').engine).toBe('');
  });

  test('only headless=1 makes a tab headless', () => {
    expect(read('http://h/?headless=1').headless).toBe(true);
    expect(read('http://h/?headless=0').headless).toBe(false);
    expect(read('http://h/').headless).toBe(false);
  });
});
