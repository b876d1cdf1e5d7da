/** Defines `<fedbus-client>`, which takes part in a run, or with the attribute `model` learns from the visitor. */
import type { ClientState } from './client';
import { joining } from './element/joining';
import type { ModelState } from './element/state';
import STYLE from './element/style.css?inline';
import { teaching } from './element/teaching';
import { h } from './element/view';

export type { ModelState };

const TAG = 'fedbus-client';
/** A change of one of these starts the element anew. It reads `epochs` and `learning-rate` when it trains. */
const ATTRIBUTES = ['gateway', 'token', 'model', 'classes', 'device'];
/** A server that renders the page has no elements. */
const Base: typeof HTMLElement = globalThis.HTMLElement ?? Object;

export class FedbusClientElement extends Base {
  static readonly observedAttributes = ATTRIBUTES;
  readonly #root = this.attachShadow({ mode: 'open' });
  #shown: { readonly key: string; readonly end: AbortController } | null = null;
  #state: ClientState | ModelState | null = null;

  constructor() {
    super();
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(STYLE);
    this.#root.adoptedStyleSheets = [sheet];
  }

  /** The detail of the latest `fedbus-change`. It is null while the element is not in a page. */
  get state(): ClientState | ModelState | null {
    return this.#state;
  }

  /** Wait until the page's script is done, so that moving the element does not end its work. */
  connectedCallback(): void {
    queueMicrotask(() => this.#update());
  }

  disconnectedCallback(): void {
    this.connectedCallback();
  }

  attributeChangedCallback(): void {
    this.connectedCallback();
  }

  #update(): void {
    const key = this.isConnected ? JSON.stringify(ATTRIBUTES.map((name) => this.getAttribute(name))) : '';
    if (key === this.#shown?.key) return;
    this.#shown?.end.abort();
    this.#shown = { key, end: new AbortController() };
    this.#state = null;
    if (key === '') return this.#root.replaceChildren();
    const { signal } = this.#shown.end;
    const box = h('div', 'box', { lang: 'en', tabIndex: -1 });
    this.#root.replaceChildren(box);
    const attribute = (name: string): string | undefined => this.getAttribute(name)?.trim() || undefined;
    const report = (detail: ClientState | ModelState): void => {
      if (signal.aborted) return;
      this.#state = detail;
      this.dispatchEvent(new CustomEvent('fedbus-change', { bubbles: true, composed: true, detail }));
    };
    (this.hasAttribute('model') ? teaching : joining)({ box, attribute, report, signal });
  }
}

declare global {
  interface HTMLElementTagNameMap {
    [TAG]: FedbusClientElement;
  }
  interface GlobalEventHandlersEventMap {
    'fedbus-change': CustomEvent<ClientState | ModelState>;
  }
}

if (globalThis.customElements && !customElements.get(TAG)) customElements.define(TAG, FedbusClientElement);
