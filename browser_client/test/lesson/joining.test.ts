// @vitest-environment happy-dom
/** How a pupil's phone gets its seat, and what it keeps of an earlier one. */
import { render } from 'preact';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { start } from '../../src/lesson/phone/start';
import { keepPhotos, keepSeat, keptPhotos, keptSeat } from '../../src/lesson/phone/storage';
import { enter, one, texts, useDom } from '../dom';
import { refusal, ScriptedServer, submit, wait } from '../scripted';

useDom();

const SEAT = { code: '111111', token: 'old' };
let server: ScriptedServer;
let root: HTMLElement;

beforeEach(() => {
  server = new ScriptedServer({
    'lesson/join': ({ code }: { code: string }) => (code === '222222' ? { token: 'new' } : refusal('code')),
    'lesson/phone?after=': () => new Promise(() => undefined),
  });
  root = document.body.appendChild(document.createElement('div'));
  keepSeat(SEAT);
  keepPhotos(SEAT, [{ thing: 'cup', at: 0, jpeg: new Blob(), base64: '' }]);
  // A phone follows its page's visibility until that closes, and test files share the page.
  vi.spyOn(document, 'addEventListener').mockReturnValue();
});
afterEach(() => render(null, root));

async function open(hash: string): Promise<void> {
  history.replaceState(null, '', hash);
  start(root);
  await wait();
}

const codes = (): unknown[] => server.got('lesson/join').map((body) => Object(body).code);

test.each([
  ['#/join', [], 'old', 1],
  ['#/join?code=111111', [], 'old', 1],
  ['#/join?code=222222', ['222222'], 'new', 0],
])('at %s, a seated phone sends the codes %j, has the %s seat and %i photos', async (hash, sent, token, photos) => {
  await open(hash);
  expect([codes(), keptSeat()!.token, keptPhotos(SEAT).length]).toEqual([sent, token, photos]);
  expect([location.hash, server.got('lesson/phone?after=').length]).toEqual(['#/join', 1]);
});

test('a mistyped code costs neither the seat nor the photos', async () => {
  await open('#/join?code=999999');
  expect(texts('.problem')).toEqual(['It is refused.']);
  await enter(one('input'), '111 111');
  await submit();
  expect([codes(), keptPhotos(SEAT).length, server.got('lesson/phone?after=').length]).toEqual([['999999'], 1, 1]);
});

test('photos without a seat are deleted', async () => {
  localStorage.clear();
  await open('#/join');
  expect([sessionStorage.length, server.requests, root.dataset.state]).toEqual([0, [], 'code']);
});
