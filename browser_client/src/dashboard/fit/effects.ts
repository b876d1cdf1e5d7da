/** Arranges the effects of a fit for its tables and figures. */
import type { Effect, FitResult } from '../../schemas/generated/results';
import { roundText } from './numbers';

/** The effects of one outcome, column by column. The title is empty if the model has no other outcome. */
export interface Block {
  readonly title: string;
  readonly columns: readonly (readonly Effect[])[];
}

/** Group the items by their keys. The groups are in the order of their first items. */
export function grouped<T>(items: readonly T[], keyOf: (item: T) => string | number): T[][] {
  const groups = new Map<string | number, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item)) ?? [];
    group.push(item);
    groups.set(keyOf(item), group);
  }
  return [...groups.values()];
}

/**
 * Return the effects of these kinds, in a block for each outcome. Only a model with more than two classes has several
 * outcomes: it compares each further class with the first one.
 */
export function blocksOf({ effects, classes }: FitResult, kinds: readonly Effect['kind'][]): Block[] {
  const chosen = effects.filter(({ kind }) => kinds.includes(kind));
  return grouped(chosen, ({ outcome }) => outcome).map((ofOutcome) => ({
    title: classes.length > 2 ? `${ofOutcome[0]!.outcome} vs ${classes[0]}` : '',
    columns: grouped(ofOutcome, ({ column }) => column),
  }));
}

export const effectsIn = (blocks: readonly Block[]): Effect[] => blocks.flatMap(({ columns }) => columns.flat());

/**
 * Scale a slope from one unit of its column to `usual_step` units, a power of ten near the column's standard deviation.
 * This makes the slopes of different columns comparable. Other effects have the step 1.
 */
export function perUsualStep(effect: Effect): Effect {
  const step = effect.usual_step;
  return {
    ...effect,
    estimate: step * effect.estimate,
    standard_error: step * effect.standard_error,
    low: step * effect.low,
    high: step * effect.high,
  };
}

/** Name the comparison of an effect: "male vs female", or "per 10 years" for a slope with this step. */
export function comparisonOf({ kind, level, reference, unit }: Effect, step: number): string {
  if (kind === 'intercept') return '';
  if (kind !== 'slope') return `${level} vs ${reference}`;
  if (unit !== '') return `per ${roundText(step)} ${unit}`;
  return step === 1 ? 'per unit' : `per ${roundText(step)}`;
}

/** Name the axis of the effects. */
export const scaleName = ({ ratio, predicts }: FitResult): string =>
  ratio === '' ? `difference in ${predicts}` : `${ratio} (log scale)`;
