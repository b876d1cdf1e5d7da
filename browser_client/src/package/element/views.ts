/** The entry of the script `client-views.js`, which `<fedbus-client>` loads only when it needs one of its views. */
import { addStyle } from './dom';
import type { Host } from './host';
import STYLE from './views.css?inline';
import { checkPlaceholders } from './word_hints';

export { correcting } from './correcting';
export { joining } from './joining';
export { teaching } from './teaching';

const styled = new WeakSet<ShadowRoot>();

/**
 * Add the views' styles to an element, once. Warn about unknown placeholders in the phrases that the page has given.
 */
export function prepare({ root, wording }: Host<never>): void {
  if (!styled.has(root)) addStyle(root, STYLE);
  styled.add(root);
  checkPlaceholders(wording.own);
}
