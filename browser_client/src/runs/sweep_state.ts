/** The state of a sweep, which `fedbus sweep` writes. Mirrors agents/tools/experiments/state_file.py. */
import {
  type Checked,
  flag,
  integer,
  list,
  literal,
  optional,
  real,
  record,
  text,
  withDefault,
} from '../schemas/checks';

const measure = literal('final', 'best', 'loss', 'late', 'users');
export type Measure = Checked<typeof measure>;

const run = record({
  seed: integer(0),
  state: literal('waiting', 'running', 'done', 'failed'),
  round: integer(0),
  /** Accuracy or R² of the latest model. */
  score: optional(real),
  final: optional(real),
  best: optional(real),
  loss: optional(real),
  /** Mean of the last ten rounds. */
  late: optional(real),
  /** Mean accuracy of the users. Null if it was not measured. */
  users: optional(real),
  /** Path of the recording, from the folder of the sweep. Empty until the run is done. */
  recording: text(),
  problem: text(),
});
export type SweepRun = Checked<typeof run>;

const entry = record({ name: text(), labels: list(text()), rounds: integer(1), runs: list(run, 1) });
export type SweepEntry = Checked<typeof entry>;

export const sweepState = record({
  name: text(),
  is_over: flag,
  remaining_s: optional(real),
  metric: text(),
  is_percentage: flag,
  /** Decides which entry is the best. Earlier versions did not write it. */
  measure: withDefault(measure, 'final'),
  dimensions: list(text()),
  entries: list(entry, 1),
});
export type SweepState = Checked<typeof sweepState>;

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
