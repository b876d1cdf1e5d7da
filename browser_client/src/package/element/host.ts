/** Declares what the element gives to a view. */
import type { FRONT } from '../words/english';
import type { Wording } from '../words/wording';

export interface Host<State> {
  readonly root: ShadowRoot;
  readonly box: HTMLElement;
  readonly wording: Wording<keyof typeof FRONT>;
  /** The attribute `gateway`, or else the gateway that has served the script. */
  readonly gateway: string | undefined;
  /** Return the value of an attribute, unless it is empty. */
  readonly attribute: (name: string) => string | undefined;
  readonly report: (state: State) => void;
  /** Ends the view. */
  readonly signal: AbortSignal;
}

/** Tell the page's owner about a mistake, which visitors could do nothing about. */
export const tellOwner = (hint: string): void => console.warn(`<fedbus-client>: ${hint}`);
