/** Gives components access to the state of the dashboard (`Model`), through Preact contexts. */
import { createContext } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import type { Model } from './model';

export const ModelContext = createContext<Model | null>(null);

/** The current run's name in dashboard URLs. For a run from a file, it can differ from the name in the run's events. */
export const RunName = createContext('');
export const useRunName = (): string => useContext(RunName);

export function useModel(): Model {
  const model = useContext(ModelContext);
  if (model === null) throw new Error('this component needs a ModelContext.Provider');
  return model;
}

/**
 * While the calling component is mounted, pass files that are dropped on the page to `onFiles`. With null, they are
 * opened as recordings of runs, which is the default. A new `onFiles` takes effect only when `key` changes.
 */
export function useDroppedFiles(onFiles: Model['onDroppedFiles'], key: unknown): void {
  const model = useModel();
  useEffect(() => {
    model.onDroppedFiles = onFiles;
    return () => {
      model.onDroppedFiles = null;
    };
  }, [key]);
}
