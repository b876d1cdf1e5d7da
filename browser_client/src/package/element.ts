/**
 * Defines `<fedbus-client>`, which a website embeds. It takes part in a federated run, or, with the attribute `model`,
 * lets the visitor train a model that stays in their browser. element/opening.ts draws the view.
 */
import type { ClientState, Words } from './client';
import { addStyle, h } from './element/dom';
import type { ChoiceDetail, PredictionDetail } from './element/events';
import STYLE from './element/front.css?inline';
import { open } from './element/opening';
import { wordingOf } from './element/page_words';
import type { ModelState } from './element/state';

export type { ChoiceDetail, ModelState, PredictionDetail, Words };

const TAG = 'fedbus-client';
/** A change of one of these starts the element anew. It reads the others when it needs them. */
const ATTRIBUTES = ['gateway', 'token', 'model', 'classes', 'device', 'loading', 'words', 'lang'];
/** The URL of the gateway that has served this script, if any. The file name shows that, since bundlers change it. */
const OWN_GATEWAY = /^(https?:.+\/)client-element\.js($|\?)/.exec(import.meta.url)?.[1];
/** Server-side rendering has no `HTMLElement`, and importing this module must not fail there. */
const Base: typeof HTMLElement = globalThis.HTMLElement ?? Object;

export class FedbusClientElement extends Base {
  static readonly observedAttributes = ATTRIBUTES;
  readonly #root = this.attachShadow({ mode: 'open' });
  /** The current view: the settings that it was opened with, as JSON, and the controller that ends it. */
  #shown: { readonly key: string; readonly end: AbortController } | null = null;
  #state: ClientState | ModelState | null = null;
  #words: Words | string | undefined;

  constructor() {
    super();
    addStyle(this.#root, STYLE);
    // If the page has set `words` before this class was defined, that plain property hides the setter. Take it over.
    this.#words = this.words;
    Reflect.deleteProperty(this, 'words');
    // The child `<script>` with the words as JSON may be parsed or replaced later.
    const changes = { childList: true, characterData: true, subtree: true };
    new MutationObserver(() => this.#update()).observe(this, changes);
  }

  /** The owner's words, as an object or as JSON. They win over those in the HTML. */
  get words(): Words | string | undefined {
    return this.#words;
  }

  set words(words: Words | string | undefined) {
    this.#words = words;
    this.connectedCallback();
  }

  /** The detail of the latest `fedbus-change`. It is null while the element is not in a page. */
  get state(): ClientState | ModelState | null {
    return this.#state;
  }

  /**
   * Schedule an update of the view, as every other change does through this method. Moving the element removes and
   * inserts it, so the update waits until the page's script is done, and then finds nothing changed.
   */
  connectedCallback(): void {
    queueMicrotask(() => this.#update());
  }

  disconnectedCallback(): void {
    this.connectedCallback();
  }

  attributeChangedCallback(): void {
    this.connectedCallback();
  }

  /** Return the JSON of the words in the child, the attribute and the property. */
  #wordSources(): string[] {
    const child = this.querySelector('script[type="application/json"]')?.textContent;
    const property = this.#words instanceof Object ? JSON.stringify(this.#words) : this.#words;
    return [child, this.getAttribute('words'), property].flatMap((json) => json || []);
  }

  /** Replace the view if a setting has changed, and remove it if the element has left the page. */
  #update(): void {
    const words = this.#wordSources();
    const settings = [...ATTRIBUTES.map((name) => this.getAttribute(name)), ...words];
    const key = this.isConnected ? JSON.stringify(settings) : '';
    if (key === this.#shown?.key) return;
    this.#shown?.end.abort();
    this.#shown = { key, end: new AbortController() };
    this.#state = null;
    if (key === '') return this.#root.replaceChildren();
    this.#openView(words, this.#shown.end.signal);
  }

  /** Draw a new view into the shadow root. It lasts until `signal` aborts. */
  #openView(words: readonly string[], signal: AbortSignal): void {
    const language = this.closest<HTMLElement>('[lang]')?.lang || document.documentElement.lang || 'en';
    const wording = wordingOf(words, language);
    const box = h('div', 'box', { lang: wording.language, tabIndex: -1 });
    // The built-in English runs from left to right. The page's own words inherit its direction.
    if (words.length === 0) box.dir = 'ltr';
    this.#root.replaceChildren(box);
    const attribute = (name: string): string | undefined => this.getAttribute(name)?.trim() || undefined;
    const emit = (type: string, detail: unknown): void => {
      if (!signal.aborted) this.dispatchEvent(new CustomEvent(type, { bubbles: true, composed: true, detail }));
    };
    const report = (detail: ClientState | ModelState): void => {
      if (signal.aborted) return;
      this.#state = detail;
      emit('fedbus-change', detail);
    };
    const gateway = attribute('gateway') ?? OWN_GATEWAY;
    const host = { root: this.#root, box, wording, gateway, attribute, report, emit, signal };
    void open(host, this.hasAttribute('model'));
  }
}

declare global {
  interface HTMLElementTagNameMap {
    [TAG]: FedbusClientElement;
  }
  interface GlobalEventHandlersEventMap {
    'fedbus-change': CustomEvent<ClientState | ModelState>;
    'fedbus-prediction': CustomEvent<PredictionDetail>;
    'fedbus-choice': CustomEvent<ChoiceDetail>;
  }
}

if (globalThis.customElements && !customElements.get(TAG)) customElements.define(TAG, FedbusClientElement);
