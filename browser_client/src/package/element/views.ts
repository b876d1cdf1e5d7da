/** The entry of the script `client-views.js`, which `<fedbus-client>` loads only when it needs one of its views. */
import { ignoreSecondClicks } from '../../double_clicks';
import { addStyle } from './dom';
import type { Host } from './host';
import STYLE from './views.css?inline';
import { checkPlaceholders } from './word_hints';

export { correcting } from './correcting';
export { joining } from './joining';
export { keptList } from './kept_list';
export { teaching } from './teaching';

const prepared = new WeakSet<ShadowRoot>();

/**
 * Give an element the views' styles and the guard against double clicks, once. Warn about unknown placeholders in the
 * phrases that the page has given.
 */
export function prepare({ root, wording }: Host<never>): void {
  if (!prepared.has(root)) {
    addStyle(root, STYLE);
    ignoreSecondClicks(root);
  }
  prepared.add(root);
  checkPlaceholders(wording.own);
}
