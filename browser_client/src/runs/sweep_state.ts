/** Summarise the state of a sweep, which `fedbus sweep` writes: its progress, and the results over the seeds. */
import type { SweepEntry, SweepState } from '../schemas/generated/results';

export type Measure = SweepState['measure'];

/** Mean and sample standard deviation. A single value has no deviation. */
export interface Spread {
  readonly mean: number;
  readonly deviation: number | null;
}

/** Return mean and deviation of the known values, or null without any. */
export function spreadOf(values: readonly (number | null)[]): Spread | null {
  const known = values.filter((value) => value !== null);
  if (known.length === 0) return null;
  const mean = known.reduce((sum, value) => sum + value, 0) / known.length;
  const squares = known.reduce((sum, value) => sum + (value - mean) ** 2, 0);
  return { mean, deviation: known.length > 1 ? Math.sqrt(squares / (known.length - 1)) : null };
}

/** Return the entry with the best mean of the sweep's measure, or null without any result. */
export function bestEntry({ entries, measure }: SweepState): SweepEntry | null {
  const sign = measure === 'loss' ? -1 : 1;
  const means = entries.map(({ runs }) => {
    const spread = spreadOf(runs.map((each) => each[measure]));
    return spread === null ? -Infinity : sign * spread.mean;
  });
  const highest = Math.max(...means);
  return highest === -Infinity ? null : entries[means.indexOf(highest)]!;
}

/** Return the measures to show: always three, and the others if they are known or chosen. */
export function shownMeasures({ entries, measure }: SweepState): readonly Measure[] {
  const hasUsers = entries.some(({ runs }) => runs.some(({ users }) => users !== null));
  return [
    ...(hasUsers ? (['users'] as const) : []),
    'final',
    'best',
    'loss',
    ...(measure === 'late' ? (['late'] as const) : []),
  ];
}

/** Return the name of a measure, such as "best accuracy". */
export function measureName(measure: Measure, metric: string): string {
  if (measure === 'loss') return 'final loss';
  return measure === 'users' ? `users' ${metric}` : `${measure} ${metric}`;
}

/** Return the share of all rounds that are done, from 0 to 1. */
export function shareDone({ entries }: SweepState): number {
  let [done, all] = [0, 0];
  for (const { rounds, runs } of entries) {
    all += rounds * runs.length;
    for (const { state, round } of runs) done += state === 'done' || state === 'failed' ? rounds : round;
  }
  return done / all;
}
