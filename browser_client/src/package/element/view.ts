/** What the views of the element share: building nodes without HTML strings, and showing errors. */
import { FedbusError, type Prediction } from '../client';

/** What the element gives to a view. */
export interface Host<State> {
  readonly box: HTMLElement;
  /** Return the value of an attribute, unless it is empty. */
  readonly attribute: (name: string) => string | undefined;
  readonly report: (state: State) => void;
  /** Ends the view. */
  readonly signal: AbortSignal;
}

/** Create an element. `part` names it for the page's `::part()`, and for the element's own styles. */
export function h<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  part: string,
  properties: Partial<HTMLElementTagNameMap[Tag]> = {},
  ...children: (Node | string)[]
): HTMLElementTagNameMap[Tag] {
  const node = Object.assign(document.createElement(tag), properties);
  if (part) node.part = part;
  node.append(...children);
  return node;
}

export const button = (text: string, onclick: () => unknown, part = ''): HTMLButtonElement =>
  h('button', `button ${part}`, { onclick }, text);

/** Show a text, or hide the node if there is none. Skip an unchanged text, which screen readers would repeat. */
export function say(node: HTMLElement, text = ''): void {
  if (node.textContent !== text) node.textContent = text;
  // Otherwise a visitor with a keyboard would lose their place when a button disappears.
  if (!text && node.matches(':focus')) node.closest<HTMLElement>('[part~=box]')!.focus();
  node.hidden = !text;
}

/** Show the completed share of some work. With null, the bar shows only that the work goes on. */
export function fill(bar: HTMLProgressElement, share: number | null): void {
  if (share === null) bar.removeAttribute('value');
  else bar.value = share;
}

/** Return the row of a prediction. */
export function bar({ label, score, value }: Prediction, isBest: boolean): Node {
  if (value !== undefined) return h('strong', 'value', {}, `Estimate: ${Number(value.toPrecision(4))}`);
  const meter = h('progress', 'progress', { value: score, ariaHidden: 'true' });
  const cells = [h('span', '', {}, label), meter, h('span', '', {}, `${Math.round(100 * score)}%`)];
  return h('div', `prediction ${isBest ? 'best' : ''}`, {}, ...cells);
}

export const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;

export const asProblem = (error: unknown): FedbusError =>
  error instanceof FedbusError ? error : new FedbusError('training', String(error));

/** What an error means for a visitor, by a pattern for its code. */
const MEANINGS: readonly (readonly [RegExp, string])[] = [
  [/unreachable/, 'The server does not answer. Check your connection, or try again later.'],
  [/^(token|role)$/, 'This page’s invitation is not valid, or has expired.'],
  [/^mixed_content$/, 'This secure page cannot reach a server without HTTPS.'],
  [/^local_network$/, 'Allow this page to reach your local network, in the browser’s settings for the site.'],
  [/^no_run$/, 'The model takes no answers at the moment.'],
  [/^run_refused$/, 'This page does not accept the terms of the training.'],
  [/^(engine_unavailable|model_too_large|platform)$/, 'This browser or device cannot train the model.'],
  [
    /^(options|origin_refused|host|version|files|content_policy|model_invalid|object_)/,
    'This page is not set up correctly.',
  ],
];

/** Return a node for errors, and the function that fills it. The visitor's own mistakes have no hint for the owner. */
export function problemView(): [HTMLElement, (error: FedbusError | null, ...more: Node[]) => void] {
  const node = h('div', 'error', { role: 'alert' });
  let shown: FedbusError | null = null;
  const show = (error: FedbusError | null, ...more: Node[]): void => {
    if (error === shown) return;
    shown = error;
    if (error === null) return node.replaceChildren();
    const { code, message, hint } = error;
    if (['examples', 'camera', 'storage'].includes(code)) return node.replaceChildren(`${message} ${hint}`);
    const meaning = MEANINGS.find(([codes]) => codes.test(code))?.[1] ?? 'The training ran into a problem.';
    node.replaceChildren(
      meaning,
      ...more,
      h('small', 'hint', {}, `For the site’s owner: ${message} ${hint} [${code}]`),
    );
  };
  return [node, show];
}
