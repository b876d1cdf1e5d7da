/** Decides what keys do. None of them may label a photo that the person has not seen. */
import type { Session } from './session';

export interface Controls {
  /** Whether the key was pressed in the grid or in the enlarged photo, and not in a field or on a button. */
  readonly isOnPhotos: boolean;
  readonly toggleSize: () => void;
  readonly search: () => void;
}

const nothing = (): void => {};

/** Return what a key does, or null if the browser should handle it. */
export function actionOf(event: KeyboardEvent, session: Session, controls: Controls): (() => void) | null {
  const { key } = event;
  const { chosen, choices, review } = session;
  if (isUndo(event)) {
    // Undone steps cannot be restored, so holding the keys undoes only one.
    return event.repeat ? nothing : () => session.undo();
  }
  if (!controls.isOnPhotos || event.ctrlKey || event.metaKey || event.altKey || chosen === null) return null;
  if (key === 'Enter') return event.repeat ? nothing : () => session.confirm();
  if (key === 'Delete' || key === 'Backspace') return () => session.takeBack();
  if (key === ' ') return event.repeat ? nothing : controls.toggleSize;
  if (key === '/') return controls.search;
  const label = choices.for(chosen, review.photos, session).find((_, place) => choices.keyOf(place) === key);
  if (label !== undefined) return event.repeat ? nothing : () => session.correct(label);
  // The browser then types the character into the field.
  if ([...key].length === 1) controls.search();
  return null;
}

function isUndo({ key, code, ctrlKey, metaKey, shiftKey, target }: KeyboardEvent): boolean {
  const isEditing = target instanceof HTMLInputElement && target.value !== '';
  // Caps Lock gives a capital, and a keyboard for another script gives its own letter.
  const isZ = /^[a-z]$/i.test(key) ? key.toLowerCase() === 'z' : code === 'KeyZ';
  return (ctrlKey || metaKey) && !shiftKey && isZ && !isEditing;
}
