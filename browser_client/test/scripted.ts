/** A server whose responses a test of components writes, with a clock that the test moves. It builds on dom.ts. */
import { act } from 'preact/test-utils';
import { vi } from 'vitest';
import type { Model } from '../src/dashboard/model';
import { GatewayApi } from '../src/gateway/api';
import { fire, newModel, one, settle } from './dom';

export const BASE = 'https://gateway.invalid/';

/** The JSON of a response, or a function of the request's body that returns it or a whole `Response`. */
type Answer = object | ((body: never) => unknown);

export const refusal = (code: string): Response => new Response(`It is refused. [${code}]`, { status: 400 });

export function lost(): never {
  throw new TypeError('offline');
}

export class ScriptedServer {
  readonly api = new GatewayApi(BASE, 'secret');
  readonly requests: { path: string; body: unknown }[] = [];

  /** `answers` are by path, with the query. Any other request is refused. */
  constructor(readonly answers: Record<string, Answer>) {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    vi.stubGlobal('fetch', async (address: string | URL, { body }: RequestInit = {}) => {
      const { pathname, search } = new URL(address, BASE);
      const request = { path: pathname.slice(1) + search, body: typeof body === 'string' ? JSON.parse(body) : body };
      this.requests.push(request);
      const answer = answers[request.path] ?? refusal('not_found');
      const result: unknown = typeof answer === 'function' ? await answer(request.body as never) : answer;
      return result instanceof Response ? result : new Response(JSON.stringify(result));
    });
  }

  /** Return the bodies of the requests for a path. */
  got(wanted: string): unknown[] {
    return this.requests.filter(({ path }) => path === wanted).map(({ body }) => body);
  }

  /** Return an administrator's dashboard, which polls nothing by itself. */
  dashboard(): Model {
    const model = newModel(this.api);
    model.me = { role: 'admin', run: null, only: null, steers: true, rights: ['administration'], protocol: null };
    vi.spyOn(model, 'tick').mockReturnValue();
    return model;
  }
}

/** Requests in the longest chain in which each follows from the drawn response to the one before. */
const CHAINED_REQUESTS = 4;

/** Let time pass, and draw all responses. */
export async function wait(ms = 0): Promise<void> {
  await act(async () => void (await vi.advanceTimersByTimeAsync(ms)));
  for (let request = 0; request < CHAINED_REQUESTS; request++) await settle();
}

/** Answer the question of `askFirst`. */
export async function answerQuestion(agrees: boolean): Promise<void> {
  const dialog = one<HTMLDialogElement>('dialog.ask-first');
  dialog.close(agrees ? one<HTMLButtonElement>('.danger', dialog).value : '');
  await wait();
}

export async function chooseFiles(input: HTMLElement, ...files: File[]): Promise<void> {
  Object.defineProperty(input, 'files', { value: files, configurable: true });
  await fire(input, new Event('change', { bubbles: true }));
  await wait();
}

export async function submit(form: HTMLElement = one('form')): Promise<void> {
  await fire(form, new Event('submit', { bubbles: true, cancelable: true }));
  await wait();
}
