/** The curve of a task's training loss. */
import { MAX_LOSSES } from '../schemas/generated/constants';
import type { ReportedMetrics } from '../schemas/generated/events';

export interface LossCurve {
  /** What the x values count. */
  readonly unit: 'step' | 'progress in %';
  readonly points: readonly (readonly [number, number])[];
}

/**
 * Return the loss by step. Of long trainings, clients report only `MAX_LOSSES` evenly spread steps, and older clients
 * the first and the last step. Their x values are percentages, because the number of steps is unknown.
 */
export function lossCurve(losses: ReportedMetrics['losses'], first: number | null, last: number | null): LossCurve {
  const isComplete = losses.length > 0 && losses.length < MAX_LOSSES;
  const known = losses.length > 0 ? losses : [first, last];
  const position = (at: number): number => (isComplete ? at + 1 : Math.round((1_000 * at) / (known.length - 1)) / 10);
  return {
    unit: isComplete ? 'step' : 'progress in %',
    points: known.flatMap((loss, at) => (loss === null ? [] : [[position(at), loss] as const])),
  };
}
