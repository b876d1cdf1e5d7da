/**
 * Says what a model has learned from a labeller.
 *
 * The result of a run with a labeller is its best trained model, which is compared with the base model on groups of
 * photos. The run's page and its download are about this model. Mirrors fedbus/runs/views/agreement.py.
 */
import { isIndependent, type ScoredRound } from './best';
import type { DataOf } from './entry';
import { chosenModel } from './result';
import { ownAccuracyByRound, type RunView } from './run_view';

/**
 * The users' own photos, and the held-out ones. If the run knows which things these show, `held_out` is divided into
 * new photos of things that the users have `seen`, and photos of `unseen` things. `held_out` has only the report
 * half if the other has chosen the round. It then stays beside the two parts, as it does with true classes.
 */
export type Group = 'own' | 'held_out' | 'seen' | 'unseen';

/** The fractions of some labelled photos on which the base model and the trained one agree with the labels. */
export interface GroupAgreement {
  readonly images: number;
  readonly base: number;
  readonly trained: number;
}

export interface Agreement {
  readonly round: number;
  readonly groups: ReadonlyMap<Group, GroupAgreement>;
}

/** Return the best trained model of a completed run with a labeller, or null for any other run. */
export function taughtModel(view: RunView): ScoredRound | null {
  if (view.status !== 'completed' || !view.has.labeller || !view.has.images) return null;
  if (view.has_stop_rule) return null;
  return chosenModel(view);
}

/** Return the agreement of the `taughtModel` on each group of photos. */
export function agreementOf(view: RunView): Agreement | null {
  const model = taughtModel(view);
  if (model === null) return null;
  const { round } = model;
  const evaluated = view.rounds.get(round)!.evaluation!;
  const onHalf = isIndependent(view, model);
  const groups = heldOutParts(evaluated);
  // The parts cover all photos, so they cannot replace a result on the report half.
  if (groups.length === 0 || view.has.true_classes || onHalf) {
    groups.unshift(['held_out', heldOutAgreement(evaluated, onHalf)]);
  }
  const own = ownAccuracyByRound(view);
  if (own.has(0) && own.has(round)) {
    // The users of the next round have measured this model.
    const images = view.rounds.get(round + 1)!.compared_examples;
    groups.unshift(['own', { images, base: own.get(0)!, trained: own.get(round)! }]);
  }
  return { round, groups: new Map(groups) };
}

/** Return the accuracies of an evaluation on all its examples, or only on the report half. */
export function heldOutAgreement(evaluated: DataOf<'fedbus.model.evaluated'>, onHalf: boolean): GroupAgreement {
  const { images, base, updated, base_halves, updated_halves } = evaluated;
  if (!onHalf || !base_halves || !updated_halves) {
    return { images, base: base.accuracy ?? 0, trained: updated.accuracy ?? 0 };
  }
  return {
    images: Math.ceil(images / 2),
    base: base_halves.report.accuracy ?? 0,
    trained: updated_halves.report.accuracy ?? 0,
  };
}

function heldOutParts(evaluated: DataOf<'fedbus.model.evaluated'>): [Group, GroupAgreement][] {
  const { unseen } = evaluated;
  if (unseen === null) return [];
  const { images, base, trained } = heldOutAgreement(evaluated, false);
  const baseOnSeen = Math.round(base * images) - unseen.base;
  const trainedOnSeen = Math.round(trained * images) - unseen.updated;
  return [
    ['seen', ofCounts(images - unseen.images, baseOnSeen, trainedOnSeen)],
    ['unseen', ofCounts(unseen.images, unseen.base, unseen.updated)],
  ];
}

function ofCounts(images: number, base: number, trained: number): GroupAgreement {
  return { images, base: base / images, trained: trained / images };
}
