/** Loads what only one step shows. */
import { useEffect, useState } from 'preact/hooks';
import { asSentence } from '../../dashboard/format';
import { messageOf } from '../../training/engine';

/** Call `load` whenever one of `inputs` has changed. The last value stays until the next one is there. */
export function useLoaded<T>(load: () => Promise<T>, inputs: readonly unknown[]): { value: T | null; problem: string } {
  const [loaded, setLoaded] = useState({ value: null as T | null, problem: '' });
  useEffect(() => {
    let isWanted = true;
    const show = (value: T | null, problem: string): void => {
      if (isWanted) setLoaded({ value, problem });
    };
    load().then(
      (value) => show(value, ''),
      (error: unknown) => show(null, asSentence(messageOf(error))),
    );
    return () => void (isWanted = false);
  }, inputs);
  return loaded;
}
