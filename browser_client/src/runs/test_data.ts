/** Tells whether the scores of several runs come from the same test examples. */
import type { Playback } from './playback';
import { shownModel } from './result';

/** What the score of a run's result was measured on. */
export interface TestData {
  readonly examples: number;
  /** The sites whose scores are pooled. It is empty if the server has the examples. */
  readonly sites: readonly string[];
  /** The name of an own evaluator, which may use any examples. It is empty for the built-in one. */
  readonly evaluator: string;
  /** The digest of all the run's data. */
  readonly dataset: string;
  /** The digest of the test examples. It is null at sites, and for a reader without the dataset's description. */
  readonly held_out: string | null;
}

/** Return null while the run has no score. */
export function testDataOf(playback: Playback, dataset: string, held_out: string | null): TestData | null {
  const round = shownModel(playback.view)?.round;
  const evaluation = round === undefined ? null : playback.latestData('fedbus.model.evaluated', round);
  if (!evaluation) return null;
  return {
    examples: evaluation.images,
    sites: evaluation.users,
    evaluator: evaluation.evaluator ?? '',
    dataset,
    held_out,
  };
}

export function compareTestData(all: readonly TestData[]): 'same' | 'different' | 'unknown' {
  const differ = (partOf: (data: TestData) => unknown): boolean => new Set(all.map(partOf)).size > 1;
  if (differ(({ examples }) => examples) || differ(({ sites }) => sites.join())) return 'different';
  if (differ(({ evaluator }) => evaluator)) return 'unknown';
  const digests = all.flatMap(({ held_out }) => held_out ?? []);
  if (new Set(digests).size > 1) return 'different';
  // Runs that only divide their training examples differently have other datasets, but the same test examples.
  return digests.length === all.length || !differ(({ dataset }) => dataset) ? 'same' : 'unknown';
}
