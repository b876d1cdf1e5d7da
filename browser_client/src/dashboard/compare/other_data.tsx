/** Warns above a comparison if its runs were not scored on the same test examples. */
import type { JSX } from 'preact';
import { compareTestData, type TestData, testDataOf } from '../../runs/test_data';
import { NAMES_IN_A_LINE, quantity, shortList } from '../format';
import { useLoaded } from '../loading';
import type { OpenRun } from '../model';
import { Warning } from '../parts/elements';
import { datasetOf, runStartOf } from '../run_objects';
import { type Compared, titleAmong } from './by_run';

const WARNINGS = {
  different: 'these runs were scored on different test examples, so a higher score need not mean a better model',
  unknown: 'these runs may have been scored on different test examples, because their data or evaluators differ',
};

export function OtherData({ names, runs }: Compared): JSX.Element | null {
  const datasets = runs.map((run) => runStartOf(run)?.dataset.sha256 ?? '');
  const { value: heldOut } = useLoaded(datasets.join(), () => Promise.all(runs.map(heldOutOf)));
  if (heldOut === null) return null;
  const scored = runs.flatMap(({ playback }, index) => {
    const data = testDataOf(playback, datasets[index]!, heldOut[index]!);
    return data === null ? [] : [{ name: titleAmong(names[index]!, names), data }];
  });
  const verdict = compareTestData(scored.map(({ data }) => data));
  if (verdict === 'same') return null;
  const sizes = scored.map(({ name, data }) => `${name} has ${sizeText(data)}`);
  return <Warning text={`${WARNINGS[verdict]}: ${sizes.join('; ')}`} />;
}

/** Return the digest of a run's test examples. Some tokens may not read the description that has it. */
async function heldOutOf(run: OpenRun): Promise<string | null> {
  const dataset = await datasetOf(run).catch(() => null);
  return dataset?.held_out?.sha256 ?? null;
}

function sizeText({ examples, sites }: TestData): string {
  const size = quantity(examples, 'examples');
  return sites.length === 0 ? size : `${size} at ${shortList(sites, NAMES_IN_A_LINE)}`;
}
