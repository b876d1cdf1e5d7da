/** The script `client-views.js`: all that the element loads only when it needs it. */
import { addStyle } from './dom';
import type { Host } from './host';
import STYLE from './views.css?inline';
import { checkPlaceholders } from './word_hints';

export { correcting } from './correcting';
export { joining } from './joining';
export { teaching } from './teaching';

const styled = new WeakSet<ShadowRoot>();

/** Make an element ready for any of the views. */
export function prepare({ root, wording }: Host<never>): void {
  if (!styled.has(root)) addStyle(root, STYLE);
  styled.add(root);
  checkPlaceholders(wording.own);
}
