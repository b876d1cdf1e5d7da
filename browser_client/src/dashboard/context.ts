/**
 * Preact contexts and hooks that give components the model, and data that load asynchronously. After a lost connection,
 * the data are loaded again.
 */
import { createContext } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { keptRounds } from '../runs/best';
import { type ClassResults, parseDetails } from '../runs/details';
import type { RunStart } from '../runs/settings_table';
import { optional, parseJson } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import { RunDataset, Scaling, TableSchema } from '../schemas/generated/tables';
import { messageOf } from '../training/engine';
import { parseManifest } from '../training/manifest';
import type { Model, OpenRun } from './model';
import { type TableOrigin, UNKNOWN_ORIGIN } from './units';

export const ModelContext = createContext<Model | null>(null);

/** The current run's name in dashboard URLs. For a run from a file, it can differ from the name in the run's events. */
export const RunName = createContext('');
export const useRunName = (): string => useContext(RunName);

export function useModel(): Model {
  const model = useContext(ModelContext);
  if (model === null) throw new Error('this component needs a ModelContext.Provider');
  return model;
}

/** Return how many sections of a long view to draw: one more each frame, so that no frame has to draw all of them. */
export function useSections(count: number): number {
  const [drawn, setDrawn] = useState(1);
  useEffect(() => {
    if (drawn >= count) return undefined;
    const frame = requestAnimationFrame(() => setDrawn(drawn + 1));
    return () => cancelAnimationFrame(frame);
  }, [drawn]);
  return drawn;
}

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

/** Load the results by class of a round, or of the latest evaluation. Until then, the previous ones are returned. */
export function useDetails(run: OpenRun, round: number | null = null): Loadable<ClassResults> {
  const { view } = run.playback;
  round ??= view.visitors && (keptRounds(view).at(-1)?.round ?? null);
  const ref = run.playback.latestData('fedbus.model.evaluated', round)?.details;
  return useLoaded(
    ref?.sha256 ?? null,
    async () => {
      const bytes = await run.object(ref!);
      return bytes && parseDetails(bytes);
    },
    true,
  );
}

/** Return the data of the run's `run.started` event. */
export function runStartOf(run: OpenRun): RunStart | null {
  const started = run.playback.entries.find(({ type }) => type === 'run.started');
  return started === undefined ? null : (JSON.parse(started.json) as { data: RunStart }).data;
}

/** Load how a run's examples were made from the rows of a table. With `name` null, nothing is loaded. */
export function useTableOrigin(name: string | null): Loadable<TableOrigin> {
  const model = useModel();
  return useLoaded(name, async () => {
    const run = model.run(name!);
    if (run.feed !== null) {
      const [scaling, schema] = await Promise.all([
        model.api!.get(`runs/${name}/standardisation`, optional(Scaling)),
        model.api!.get(`runs/${name}/schema`, optional(TableSchema)),
      ]);
      return { scaling, schema };
    }
    // In a recording, both are part of the dataset's description, which may have been left out.
    const start = runStartOf(run);
    const bytes = start && (await run.object(start.dataset));
    if (bytes === null) return UNKNOWN_ORIGIN;
    const { scaling, table } = parseJson(bytes, RunDataset, 'dataset');
    return { scaling, schema: table };
  });
}

/** Load the manifest of the run's training artifacts. */
export function useManifest(run: OpenRun): Loadable<Manifest> {
  const ref = runStartOf(run)?.artifacts ?? null;
  return useLoaded(ref?.sha256 ?? null, async () => {
    const bytes = await run.object(ref!);
    return bytes && parseManifest(bytes);
  });
}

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

/** Return true for an error after which a later attempt can succeed. */
export const isLost = (error: unknown): boolean =>
  LOST_CONNECTION_CODES.includes((error as { readonly code?: string } | null)?.code ?? '');

/** Call `onResult` with the result of `load`. Returns a function that ends this. */
export function startLoading<T>(load: () => Promise<T | null>, onResult: (result: Loadable<T>) => void): () => void {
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

/** Pass dropped files to `onFiles` instead of opening them as recordings, unless it is null. `key` renews `onFiles`. */
export function useDroppedFiles(onFiles: Model['onDroppedFiles'], key: unknown): void {
  const model = useModel();
  useEffect(() => {
    model.onDroppedFiles = onFiles;
    return () => {
      model.onDroppedFiles = null;
    };
  }, [key]);
}
