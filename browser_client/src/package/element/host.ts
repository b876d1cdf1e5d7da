/** Declares what `<fedbus-client>` gives to the view that it shows. */
import type { FRONT } from '../words/english';
import type { Wording } from '../words/wording';
import type { ResultDetails } from './events';

export interface Host<State> {
  readonly root: ShadowRoot;
  /** The node that the view fills. */
  readonly box: HTMLElement;
  /** Returns texts by their key, in the page's words or in English. `FRONT` has those needed before any download. */
  readonly wording: Wording<keyof typeof FRONT>;
  /** The attribute `gateway`, or else the gateway that has served the script. */
  readonly gateway: string | undefined;
  /** Return the value of an attribute, unless it is empty. */
  readonly attribute: (name: string) => string | undefined;
  /** Send a new state to the page, as the event `fedbus-change`. */
  readonly report: (state: State) => void;
  /** Send a result to the page. */
  readonly emit: <Type extends keyof ResultDetails>(type: Type, detail: ResultDetails[Type]) => void;
  /** Aborts when the view must stop, because the element has left the page or its settings have changed. */
  readonly signal: AbortSignal;
}

/** Tell the page's developer about a mistake, which visitors could do nothing about. */
export const tellDeveloper = (hint: string): void => console.warn(`<fedbus-client>: ${hint}`);
