/** Keep what a person has entered, across reloads and changes of view, until the tab is closed. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { type Check, parseJson } from '../../schemas/checks';

/**
 * Return a state as `useState` does, and keep it in the session storage under `key`, which must be the same in every
 * rendering. `check` validates the stored value.
 */
export function useDraft<T>(key: string, check: Check<T>, initial: NoInfer<T>): readonly [T, (value: T) => void] {
  const storageKey = `fedbus.${key}`;
  const [value, setValue] = useState(() => {
    try {
      return parseJson(sessionStorage.getItem(storageKey) ?? '', check, key);
    } catch {
      // There is no draft, or it is from another version.
      return initial;
    }
  });
  // A layout effect runs before the next event, so a reload right after typing loses nothing.
  useLayoutEffect(() => sessionStorage.setItem(storageKey, JSON.stringify(value)), [value]);
  return [value, setValue];
}

export const forgetDraft = (key: string): void => sessionStorage.removeItem(`fedbus.${key}`);
