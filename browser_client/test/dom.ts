/**
 * Draws components, and reads and operates them as a person would.
 *
 * A test file that imports this begins with a comment that selects happy-dom, as dashboard/frame.test.ts does. Each
 * test starts with an empty page and storage, and without a network.
 */
import { type ComponentChildren, h, render } from 'preact';
import { act } from 'preact/test-utils';
import { afterEach, beforeEach, vi } from 'vitest';
import { ModelContext } from '../src/dashboard/context';
import { Model } from '../src/dashboard/model';
import type { GatewayApi } from '../src/gateway/api';

/** Does nothing, whichever method is called. It stands in for the canvas that happy-dom lacks. */
function blankCanvas(): object {
  return new Proxy({}, { get: () => () => ({ width: 0 }) });
}

let drawPage = (): void => undefined;

/** Call this once at the top of a test file. Files share this module, so it cannot register the hooks itself. */
export function useDom(): void {
  // A request can outlive its test, so this stays. Vitest restores Node's `fetch` when it removes the DOM.
  globalThis.fetch = () => Promise.reject(new TypeError('offline'));
  beforeEach(() => {
    vi.stubGlobal('Path2D', blankCanvas);
    vi.spyOn(HTMLCanvasElement.prototype, 'getContext').mockImplementation(blankCanvas as never);
  });
  afterEach(() => {
    show(() => null);
    document.body.replaceChildren();
    history.replaceState(null, '', location.pathname);
    localStorage.clear();
    sessionStorage.clear();
    vi.useRealTimers();
    vi.restoreAllMocks();
    vi.unstubAllGlobals();
  });
}

/** Return the state of a dashboard that draws what `show` was given last. Without `api`, it shows files only. */
export const newModel = (api: GatewayApi | null = null): Model => new Model(api, () => drawPage());

/** Draw `content` and run its effects. A second call updates the page, so components keep their state. */
export function show(content: () => ComponentChildren, model: Model = newModel()): void {
  drawPage = () => render(h(ModelContext.Provider, { value: model }, content()), document.body);
  void act(drawPage);
}

/** Wait for the promises that need no timer, and draw their results. */
export async function settle(): Promise<void> {
  await act(() => new Promise<void>((resolve) => setImmediate(resolve)));
}

export const all = <T extends Element = HTMLElement>(selector: string, within: ParentNode = document.body): T[] => [
  ...within.querySelectorAll<T>(selector),
];

/** Return the first match. Throws if there is none. */
export function one<T extends Element = HTMLElement>(selector: string, within: ParentNode = document.body): T {
  const element = within.querySelector<T>(selector);
  if (element === null) throw new Error(`The page has no ${selector}.`);
  return element;
}

export const textOf = (node: Node = document.body): string => node.textContent!.replace(/\s+/g, ' ').trim();

export const texts = (selector: string, within?: ParentNode): string[] => all(selector, within).map(textOf);

/** Return the text of each cell of a table or its body, by row. */
export const rows = (selector: string, within?: ParentNode): string[][] =>
  all('tr', one(selector, within)).map((row) => [...row.children].map(textOf));

/** Return the first match that contains a text. Throws if there is none. */
export function withText<T extends Element = HTMLElement>(selector: string, text: string, within?: ParentNode): T {
  const element = all<T>(selector, within).find((each) => textOf(each).includes(text));
  if (element === undefined) throw new Error(`No ${selector} says "${text}": ${texts(selector, within).join(' | ')}`);
  return element;
}

export async function fire(target: EventTarget, event: Event): Promise<void> {
  await act(() => void target.dispatchEvent(event));
  await settle();
}

/** Click an element, or the button with this text. */
export async function click(target: HTMLElement | string): Promise<void> {
  await act(() => (typeof target === 'string' ? withText('button', target) : target).click());
  await settle();
}

/** Type into a field, or choose an option. */
export async function enter(field: HTMLElement, value: string): Promise<void> {
  Object.assign(field, { value });
  for (const type of ['input', 'change']) await fire(field, new Event(type, { bubbles: true }));
}
