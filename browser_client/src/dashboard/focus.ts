/**
 * Moves the keyboard focus and the scroll position after the dashboard's URL has changed, as loading a page would. A
 * view is a type of page, and `before` is the one of the previous URL.
 */
import type { Route } from './route';

/** Views whose URL changes with each selection in them. Such a change must keep the focus and the scroll position. */
const CHOOSING_VIEWS: readonly Route['view'][] = ['compare', 'events'];

/** Start a new view at its top, for screen readers as well. Call this after it was drawn. */
export function moveFocus(before: Route['view'], view: Route['view']): void {
  // The body has the focus if the chosen element is gone.
  const isFocused = document.activeElement !== document.body;
  if (before === view && CHOOSING_VIEWS.includes(view) && isFocused) return;
  scrollTo(0, 0);
  document.querySelector<HTMLElement>('main h1')?.focus({ preventScroll: true });
}
