/**
 * Compares a model that a labeller has taught with the results that need no training, and puts that into words.
 * Mirrors fedbus/runs/views/comparison.py.
 */
import {
  ADVICE_ON_LABELS,
  ADVICE_ON_OWN_CLASSES,
  LARGE_GAP,
  LITTLE_LEFT,
  type Ranked,
  WEAK_ACCURACY,
} from '../schemas/generated/results';
import { heldOutAgreement } from './agreement';
import { isIndependent } from './best';
import { shownChange, type Verdict, verdictOn } from './chance';
import type { LabelCounts } from './labels';
import type { Playback } from './playback';
import { shownModel } from './result';
import { sum } from './statistics';

/** The base model, restricted to the `classes` of the users' labels. */
export interface Baseline {
  readonly classes: number;
  readonly accuracy: number;
}

/** Baseline and labeller are measured on all held-out photos. A new head has neither `base` nor `baseline`. */
export interface Comparison {
  readonly images: number;
  readonly trained: number;
  readonly base: number | null;
  readonly baseline: number | null;
  readonly labeller: number | null;
  /** Whether a person has given most of the users' labels. */
  readonly is_by_person: boolean;
}

/** Writes a share as a percentage with one decimal. */
export type Percent = (share: number) => string;

/** Return the baseline from the details of round 0. */
export function baselineOf(ranked: readonly Ranked[], { by_class }: LabelCounts): Baseline {
  const isAllowed = (label: number): boolean => by_class.has(label);
  const right = ranked.filter(({ label, rivals }) => isAllowed(label) && !rivals.some(isAllowed));
  return { classes: by_class.size, accuracy: right.length / ranked.length };
}

/** Return the comparison for the result of an ended run with a labeller, or null for any other run. */
export function comparisonOf(playback: Playback, baseline: Baseline | null = null): Comparison | null {
  const { view } = playback;
  if (view.finished_at === null || !view.has.labeller || !view.has.classes) return null;
  const model = shownModel(view);
  const evaluation = view.rounds.get(model?.round ?? 0)?.evaluation;
  if (!model || !evaluation) return null;
  const { images, base, trained } = heldOutAgreement(evaluation, isIndependent(view, model));
  // An own evaluator may use other photos than those on which the labeller was measured.
  const labeller = evaluation.evaluator ? null : playback.latestData('fedbus.run.started')?.labeller_score;
  const { by_class, by_person } = view.label_counts;
  return {
    images,
    trained,
    base: view.has.untrained_base ? null : base,
    baseline: baseline?.accuracy ?? null,
    labeller: labeller ? labeller.right / labeller.images : null,
    is_by_person: 2 * by_person > sum([...by_class.values()]),
  };
}

/** Judge the trained model against another accuracy. */
export const verdictOver = ({ trained, images }: Comparison, other: number): Verdict | null =>
  verdictOn('share', other, trained, images);

export const adviceOnLabels = ({ base }: Comparison): string =>
  base === null ? ADVICE_ON_OWN_CLASSES : ADVICE_ON_LABELS;

/** Return how far the trained model is from another accuracy, as both are written. */
export function pointsFrom({ trained }: Comparison, other: number, percent: Percent): string {
  const points = 100 * shownChange({ text: percent }, other, trained);
  return `${Math.abs(points).toFixed(1)} points`;
}

/** Return sentences on what training has added. */
export function gainsInWords(comparison: Comparison, percent: Percent): string[] {
  const { base, baseline, labeller } = comparison;
  if (base === null) return gainsOfNewHead(comparison, percent);
  const sentences = [];
  if (baseline !== null && baseline >= base) {
    sentences.push(added(comparison, baseline, 'the baseline', percent));
  } else if (baseline !== null) {
    sentences.push('The baseline is below the base model, because it gives up all other classes.');
    sentences.push(added(comparison, base, 'the base model', percent));
  }
  if (labeller === null) return sentences;
  const verdict = verdictOver(comparison, labeller);
  if (verdict === 'unclear') return [...sentences, 'The model does not differ clearly from the labeller.'];
  const side = verdict === 'gain' ? 'above' : 'below';
  return [...sentences, `The model is ${pointsFrom(comparison, labeller, percent)} ${side} the labeller.`];
}

function gainsOfNewHead(comparison: Comparison, percent: Percent): string[] {
  const { labeller, trained } = comparison;
  if (labeller === null) return [];
  const sentences = [added(comparison, labeller, 'the labeller', percent)];
  if (verdictOver(comparison, labeller) !== 'unclear') return sentences;
  if (Math.abs(trained - labeller) >= LARGE_GAP) {
    const gap = pointsFrom(comparison, labeller, percent);
    sentences.push(`With so few test photos, a gap of ${gap} can be chance.`);
  }
  if (trained >= LITTLE_LEFT) return sentences;
  if (comparison.is_by_person) {
    sentences.push('A person has given most labels. To get further, add training photos.');
  } else if (!hasWeakLabeller(comparison)) {
    sentences.push(
      `The labeller may be the limit. To get further, add training photos, ${adviceOnLabels(comparison)}.`,
    );
  }
  return sentences;
}

function added(comparison: Comparison, free: number, name: string, percent: Percent): string {
  const points = pointsFrom(comparison, free, percent);
  switch (verdictOver(comparison, free)) {
    case 'gain':
      return `Training has added ${points} to ${name}.`;
    case 'loss':
      return `Training has left the model ${points} below ${name}.`;
    default:
      return `Training has added nothing clear to ${name}.`;
  }
}

/** Return whether the labeller is often wrong, and neither the model nor a person has made up for that. */
export const hasWeakLabeller = ({ labeller, trained, is_by_person }: Comparison): boolean =>
  labeller !== null && !is_by_person && Math.max(labeller, trained) < WEAK_ACCURACY;

/** Return what went badly in a completed run, as a clause to follow "but". It is empty for a success. */
export function shortfallOf(comparison: Comparison | null): string {
  if (comparison === null || comparison.labeller === null) return '';
  if (hasWeakLabeller(comparison)) return 'its labeller is often wrong';
  return verdictOver(comparison, comparison.labeller) === 'loss' ? 'its model is below the labeller' : '';
}
