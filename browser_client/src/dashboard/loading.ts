/** Loads values asynchronously for components. After a lost connection, it tries again until they arrive. */
import { useEffect, useState } from 'preact/hooks';
import { messageOf } from '../training/engine';

/** A loaded value, or the reason why it failed to load. While it is loading, both are empty. */
export interface Loadable<T> {
  readonly value: T | null;
  readonly problem: string;
  readonly isLoading: boolean;
}

const NOTHING = { value: null, problem: '', isLoading: false } as const;
const LOADING = { ...NOTHING, isLoading: true } as const;

/** Error codes of a lost connection. Any other error would recur. */
const LOST_CONNECTION_CODES = ['unreachable', 'object_unreachable'];
/** Milliseconds until a value is loaded again. */
const RETRY_MS = 5_000;

/**
 * Call `load` whenever `key` changes and return its result. With `key` null, nothing is loaded. With `keepsPrevious`,
 * the value of the previous key is returned until the next one is loaded, so that the view does not flicker.
 */
export function useLoaded<T>(key: string | null, load: () => Promise<T | null>, keepsPrevious = false): Loadable<T> {
  const [loaded, setLoaded] = useState<(Loadable<T> & { readonly key: string }) | null>(null);
  useEffect(() => {
    if (key === null) return undefined;
    return startLoading(load, (result) => setLoaded({ ...result, key }));
  }, [key]);
  if (key === null) return NOTHING;
  if (loaded === null) return LOADING;
  if (loaded.key === key) return loaded;
  return keepsPrevious ? { ...loaded, isLoading: true } : LOADING;
}

/** Return true for an error after which a later attempt can succeed. */
export function isLost(error: unknown): boolean {
  const code = (error as { readonly code?: string } | null)?.code;
  return LOST_CONNECTION_CODES.includes(code ?? '');
}

type Cancel = () => void;

/** Call `load`, and again after each lost connection. `onResult` receives every outcome until the caller cancels. */
export function startLoading<T>(load: () => Promise<T | null>, onResult: (result: Loadable<T>) => void): Cancel {
  let isEnded = false;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const attempt = (): void => {
    load().then(
      (value) => {
        if (!isEnded) onResult({ ...NOTHING, value });
      },
      (error: unknown) => {
        if (isEnded) return;
        if (isLost(error)) timer = setTimeout(attempt, RETRY_MS);
        onResult({ ...NOTHING, problem: messageOf(error) });
      },
    );
  };
  attempt();
  return () => {
    isEnded = true;
    clearTimeout(timer);
  };
}
