/**
 * Says what a model has learned from a labeller.
 *
 * The result of a run with a labeller is its best trained model, which is compared with the base model on groups of
 * photos. The run's page and its download are about this model. Mirrors fedbus/tools/views/agreement.py.
 */
import type { ScoredRound } from './best';
import type { DataOf } from './entry';
import { chosenModel } from './result';
import { ownAccuracyByRound, type RunView } from './run_view';

/**
 * The users' own photos, and the held-out ones. If the run knows which things these show, `held_out` is divided into
 * new photos of things that the users have `seen`, and photos of `unseen` things. With true classes, the whole
 * stays beside its parts, because the labeller is measured on the whole.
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
  // A run with a stop rule has its result on one half of the held-out photos.
  if (view.has_stop_rule) return null;
  return chosenModel(view);
}

/** Return the agreement of the `taughtModel` on each group of photos. */
export function agreementOf(view: RunView): Agreement | null {
  const round = taughtModel(view)?.round;
  if (round === undefined) return null;
  const groups = heldOutGroups(view.rounds.get(round)!.evaluation!, view.has.true_classes);
  const own = ownAccuracyByRound(view);
  if (own.has(0) && own.has(round)) {
    // The users of the next round have measured this model.
    const images = view.rounds.get(round + 1)!.compared_examples;
    groups.unshift(['own', { images, base: own.get(0)!, trained: own.get(round)! }]);
  }
  return { round, groups: new Map(groups) };
}

function heldOutGroups(evaluated: DataOf<'fedbus.model.evaluated'>, keepsWhole: boolean): [Group, GroupAgreement][] {
  const { images, unseen } = evaluated;
  const base = evaluated.base.accuracy ?? 0;
  const trained = evaluated.updated.accuracy ?? 0;
  const whole: [Group, GroupAgreement] = ['held_out', { images, base, trained }];
  if (unseen === null) return [whole];
  const baseOnSeen = Math.round(base * images) - unseen.base;
  const trainedOnSeen = Math.round(trained * images) - unseen.updated;
  return [
    ...(keepsWhole ? [whole] : []),
    ['seen', ofCounts(images - unseen.images, baseOnSeen, trainedOnSeen)],
    ['unseen', ofCounts(unseen.images, unseen.base, unseen.updated)],
  ];
}

function ofCounts(images: number, base: number, trained: number): GroupAgreement {
  return { images, base: base / images, trained: trained / images };
}
