/** Opens the whole dashboard at an address, with a stand-in for its gateway. */
import { h } from 'preact';
import { vi } from 'vitest';
import { App } from '../../src/dashboard/app';
import type { Model } from '../../src/dashboard/model';
import { parseRoute } from '../../src/dashboard/route';
import * as sections from '../../src/dashboard/sections';
import { GatewayApi } from '../../src/gateway/api';
import type { RunFeed } from '../../src/gateway/feed';
import { KINDS } from '../../src/schemas/generated/constants';
import { all, click, newModel, one, settle, show, textOf } from '../dom';
import { START, type Story } from './story';

export const ADMIN = { role: 'admin', steers: true, rights: KINDS };
export const WATCHER = { role: 'watch', steers: false, rights: ['list', 'results', 'activity', 'scores', 'outline'] };

/** A run's line in the gateway's list. */
export const lineOf = (run: string, more: object = {}): object => ({
  ...{ run, status: 'running', rounds: 5, models: 2, users: 3, started_at: new Date(START).toISOString() },
  ...more,
});

export interface Visit {
  readonly model: Model;
  /** The path and body of each command. */
  readonly posted: [string, unknown][];
}

/**
 * Show a view of these runs. `answers` has the gateway's JSON or response by path, and the default token is an
 * administrator's. With null, the runs come from files.
 */
export async function visit(
  address: string,
  stories: Story | Story[],
  answers: Record<string, unknown> | null = {},
  prepare: (model: Model) => void = () => undefined,
): Promise<Visit> {
  const runs = [stories].flat();
  const now = Math.max(START, ...runs.map((story) => story.now)) + 2_000;
  vi.useFakeTimers({
    now,
    toFake: ['Date', 'performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'],
  });
  vi.stubGlobal('requestAnimationFrame', queueMicrotask);
  // Drawing a page section by section would take several times as long.
  vi.spyOn(sections, 'useSections').mockImplementation((count) => count);
  vi.stubGlobal('cancelAnimationFrame', () => undefined);
  const posted: Visit['posted'] = [];
  const defaults: Record<string, unknown> = {
    me: ADMIN,
    runs: runs.map(({ run }) => lineOf(run)),
    clients: [],
    sites: [],
  };
  vi.stubGlobal('fetch', async (url: URL, { method, body }: RequestInit = {}) => {
    const path = new URL(url).pathname.slice(1);
    if (method === 'POST') posted.push([path, JSON.parse(body as string)]);
    const answer = answers?.[path] ?? defaults[path];
    if (answer instanceof Response) return answer.clone();
    if (answer !== undefined) return Response.json(answer);
    return method === 'POST' ? Response.json({ said: 'Done.' }) : new Response('no such path', { status: 404 });
  });
  const model = newModel(answers && new GatewayApi('http://gateway.test/', ''));
  const feed = answers && ({ isOpen: true, open() {}, close() {} } as unknown as RunFeed);
  for (const { run, playback, objects } of runs) {
    model.opened.set(run, { playback, feed, object: async ({ sha256 }) => objects.get(sha256) ?? null });
  }
  Object.assign(model, { route: parseRoute(address), hasHigherLogin: false });
  prepare(model);
  model.tick();
  await pause();
  show(() => null);
  show(() => h(App, { model }), model);
  await pause();
  return { model, posted };
}

/** Let the page load what it needs. Each object can lead to another. */
export async function pause(): Promise<void> {
  for (let step = 0; step < 12; step++) {
    await settle();
    // Preact runs effects in a timer.
    if (vi.isFakeTimers()) vi.advanceTimersByTime(0);
  }
}

/** Show the events that were added since the last drawing. */
export async function redraw({ model }: Visit): Promise<void> {
  model.drawNow();
  await pause();
}

/** Answer the question that the page asks before it destroys something. */
export async function reply(agrees: boolean): Promise<void> {
  await click(one(`.ask-first ${agrees ? '.danger' : '.quiet'}`));
  await pause();
}

/** Return a function that lists the name and content of each file that the page has saved. */
export function watchDownloads(): () => Promise<[string, string][]> {
  const contents = vi.spyOn(URL, 'createObjectURL').mockReturnValue('blob:saved');
  const clicks = vi.spyOn(HTMLAnchorElement.prototype, 'click').mockReturnValue();
  return async () => {
    await pause();
    const names = clicks.mock.contexts.map((link) => (link as HTMLAnchorElement).download);
    return Promise.all(contents.mock.calls.map(async ([blob], index) => [names[index]!, await (blob as Blob).text()]));
  };
}

export const has = (selector: string): boolean => all(selector).length > 0;

/** Return the text of a node, with the spaces that the style sheet puts between its elements. */
function wordsOf(node: Node): string {
  if (!(node instanceof Element)) return node.textContent!;
  const words = [...node.childNodes].map(wordsOf).join('');
  return ['BDI', 'WBR'].includes(node.tagName) ? words : ` ${words} `;
}

const lineIn = (element: Element): string => wordsOf(element).replace(/\s+/g, ' ').trim();

export const lines = (selector: string): string[] => all(selector).map(lineIn);

/** Return each row of a table as one line. */
export const table = (selector: string): string[] =>
  all('tr', one(selector)).map((row) => [...row.children].map(lineIn).join(' | '));

/** Return the value of each figure with its label. */
export const figures = (selector: string): string[] =>
  all(`${selector} .figure`).map((figure) => `${textOf(one('dd', figure))} | ${textOf(one('dt', figure))}`);

/** Return the numbers in the text of an element, which tests check instead of its words. */
export const numbers = (selector: string): number[] =>
  (
    lineIn(one(selector))
      .replace(/(?<=\d),(?=\d)/g, '')
      .match(/\d+(\.\d+)?/g) ?? []
  ).map(Number);

export const attributes = (selector: string, name: string): (string | null)[] =>
  all(selector).map((element) => element.getAttribute(name));

export const links = (selector: string): (string | null)[] => attributes(`${selector} a`, 'href');

/** Return a length in the style of each element, rounded to a tenth. */
export const lengths = (selector: string, property: string): number[] =>
  all(selector).map(({ style }) => Math.round(10 * parseFloat(style.getPropertyValue(property))) / 10);
