/** Hooks that load the data of a run that are not part of its `RunView`. Most are stored objects. */
import { type ClassResults, parseDetails } from '../runs/details';
import { shownModel } from '../runs/result';
import type { RunView } from '../runs/run_view';
import type { RunStart } from '../runs/settings_table';
import { type Check, type Checked, integer, list, optional, parseJson } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import { Details, type Ranked } from '../schemas/generated/results';
import { RunDataset, Scaling, TableSchema } from '../schemas/generated/tables';
import { parseManifest } from '../training/manifest';
import { useModel } from './context';
import { type Loadable, useLoaded } from './loading';
import type { OpenRun } from './model';
import { type TableOrigin, UNKNOWN_ORIGIN } from './units';

/** Load the results by class of a round. The default is the model that the run's page is about. */
export function useDetails(run: OpenRun, round: number | null = null): Loadable<ClassResults> {
  const wanted = wantedDetails(run.playback.view, round);
  const ref = run.playback.latestData('fedbus.model.evaluated', wanted.round)?.details;
  const load = async (): Promise<ClassResults | null> => {
    const bytes = await run.object(ref!);
    return bytes && parseDetails(bytes);
  };
  return useLoaded(ref?.sha256 ?? null, load, wanted.keepsPrevious);
}

/**
 * Return whose results to load, and whether the previous ones are shown until then. They keep an open run's page
 * from flickering, but an ended run's result must not be judged by those of another model.
 */
export function wantedDetails(view: RunView, round: number | null): { round: number | null; keepsPrevious: boolean } {
  if (round !== null) return { round, keepsPrevious: true };
  return { round: shownModel(view)?.round ?? null, keepsPrevious: view.finished_at === null };
}

/** Load the classes that the base model prefers to each held-out photo's label. The list is empty until then. */
export function useRanked(run: OpenRun, isWanted: boolean): readonly Ranked[] {
  const ref = isWanted ? run.playback.latestData('fedbus.model.evaluated', 0)?.details : null;
  const loaded = useLoaded(ref?.sha256 ?? null, async () => {
    const bytes = await run.object(ref!);
    return bytes && parseJson(bytes, Details, 'details').ranked;
  });
  return loaded.value ?? [];
}

/** Return the data of the run's `run.started` event. */
export function runStartOf(run: OpenRun): RunStart | null {
  const started = run.playback.entries.find(({ type }) => type === 'run.started');
  return started === undefined ? null : (JSON.parse(started.json) as { data: RunStart }).data;
}

/** Fetch the description of a run's dataset. Return null if a recording has left it out. */
export async function datasetOf(run: OpenRun): Promise<RunDataset | null> {
  const start = runStartOf(run);
  const bytes = start && (await run.object(start.dataset));
  return bytes && parseJson(bytes, RunDataset, 'dataset');
}

/**
 * Load how the examples of the run `name` were made from a table: its columns, and the scaling of their values. With
 * `name` null, nothing is loaded.
 */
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
    const dataset = await datasetOf(run);
    return dataset === null ? UNKNOWN_ORIGIN : { scaling: dataset.scaling, schema: dataset.table };
  });
}

/** Load the true classes of a user's examples. The list is empty unless the run `name` makes labels wrong on purpose. */
export function useTrueClasses(name: string, user: string): readonly number[] {
  const model = useModel();
  const { value: byUser } = useLoaded(name, async () => {
    // A tab that only trains has not opened the run, and need not follow its events.
    const run = model.opened.get(name);
    if (run === undefined || run.feed !== null) return model.api!.get(`runs/${name}/truth`, TRUTH);
    return recordedTruth(run);
  });
  return byUser?.get(user) ?? [];
}

const CLASS_INDICES = list(integer(0));

/** Check an object with the class indices of each user. */
const TRUTH: Check<ReadonlyMap<string, readonly number[]>> = (value, where) =>
  new Map(Object.entries(value ?? {}).map(([user, classes]) => [user, CLASS_INDICES(classes, where)]));

/** Read the true classes from a recording, which may have left them out. */
async function recordedTruth(run: OpenRun): Promise<Checked<typeof TRUTH> | null> {
  if (run.playback.view.has.labeller) return null;
  const ref = (await datasetOf(run))?.truth ?? null;
  const truth = ref && (await run.object(ref));
  return truth && parseJson(truth, TRUTH, 'truth');
}

export function useManifest(run: OpenRun): Loadable<Manifest> {
  const ref = runStartOf(run)?.artifacts ?? null;
  return useLoaded(ref?.sha256 ?? null, async () => {
    const bytes = await run.object(ref!);
    return bytes && parseManifest(bytes);
  });
}
