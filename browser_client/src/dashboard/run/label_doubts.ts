/** Says what holds back a model that a labeller has taught, and what helps. Mirrors fedbus/runs/views/label_doubts.py. */
import { verdictOn } from '../../runs/chance';
import { adviceOnLabels, type Comparison, hasWeakLabeller, pointsFrom, verdictOver } from '../../runs/comparison';
import { sum } from '../../runs/statistics';
import { ADVICE_ON_BACKBONE, FEW_LABELS, LOPSIDED_SHARE, NAMED_CLASSES } from '../../schemas/generated/results';
import { shortList } from '../format';
import { ACCURACY } from '../metric';

/** A class, with its numbers of labels among the users' photos and of held-out photos. */
export interface ClassCount {
  readonly name: string;
  readonly labels: number;
  readonly held_out: number;
}

/** Return sentences on the limits of a trained model. `classes` is empty if the counts are unknown. */
export function labelDoubts(comparison: Comparison, classes: readonly ClassCount[]): string[] {
  const doubts = limits(comparison, classes);
  // A head that knows its classes keeps those without labels, and the users may well have only a few of them.
  if (comparison.base === null) {
    doubts.push(...scarceClasses(classes));
    if (comparison.labeller !== null) {
      doubts.push(...untestedClasses(classes), ...lopsidedLabels(classes));
    }
  }
  return doubts;
}

function limits(comparison: Comparison, classes: readonly ClassCount[]): string[] {
  const { base, labeller } = comparison;
  if (labeller === null) return [];
  const doubts = [];
  if (hasWeakLabeller(comparison)) {
    let evidence = `labels are right for only ${ACCURACY.text(labeller)} of the test photos`;
    if (classes.length > 0) {
      // Like the labeller's accuracy, the counts cover all test photos. `comparison.images` can be half of them.
      const heldOut = classes.map((count) => count.held_out);
      const guess = Math.max(...heldOut) / sum(heldOut);
      evidence += `, and a constant guess for ${ACCURACY.text(guess)}`;
    }
    const advice = adviceOnLabels(comparison);
    if (verdictOver(comparison, labeller) === 'gain') {
      doubts.push(`the model beats a weak labeller, whose ${evidence}; to get further, ${advice}`);
    } else {
      doubts.push(`the labeller limits the model: its ${evidence}; ${advice}`);
    }
  }
  if (verdictOver(comparison, labeller) === 'loss') {
    const advice = base === null ? ADVICE_ON_BACKBONE : 'try more photos or rounds';
    doubts.push(`the model is ${pointsFrom(comparison, labeller, ACCURACY.text)} below the labeller; ${advice}`);
  }
  return doubts;
}

function scarceClasses(classes: readonly ClassCount[]): string[] {
  const advice = 'add such photos, or describe the classes';
  const doubts = [];
  const unused = classes.filter(({ labels }) => labels === 0).map(({ name }) => name);
  if (unused.length > 0) {
    doubts.push(`no user's photo has the label ${shortList(unused, NAMED_CLASSES)}; ${advice}`);
  }
  const rare = classes.filter(({ labels }) => labels > 0 && labels < FEW_LABELS);
  if (rare.length > 0) {
    const counts = rare.map(({ name, labels }) => `${name} (${labels})`);
    doubts.push(`fewer than ${FEW_LABELS} photos have the label ${shortList(counts, NAMED_CLASSES)}; ${advice}`);
  }
  return doubts;
}

function untestedClasses(classes: readonly ClassCount[]): string[] {
  const untested = classes.filter(({ labels, held_out }) => labels > 0 && held_out === 0).map(({ name }) => name);
  if (untested.length === 0) return [];
  const names = shortList(untested, NAMED_CLASSES);
  return [`no test photo has the class ${names}; add a folder with that name to the test photos`];
}

function lopsidedLabels(allClasses: readonly ClassCount[]): string[] {
  const classes = allClasses.filter((count) => count.held_out > 0);
  const labels = sum(classes.map((count) => count.labels));
  const heldOut = sum(classes.map((count) => count.held_out));
  if (labels === 0 || heldOut === 0) return [];
  const excess = (count: ClassCount): number => count.labels / labels - count.held_out / heldOut;
  const isTooFrequent = (count: ClassCount): boolean =>
    verdictOn('share', count.held_out / heldOut, count.labels / labels, Math.min(labels, heldOut)) === 'gain';
  if (sum(classes.filter(isTooFrequent).map(excess)) < LOPSIDED_SHARE) return [];
  const most = classes.reduce((largest, next) => (excess(next) > excess(largest) ? next : largest));
  const ofLabels = ACCURACY.text(most.labels / labels);
  const ofHeldOut = ACCURACY.text(most.held_out / heldOut);
  const counted = labels === sum(allClasses.map((count) => count.labels)) ? 'them' : 'those for the tested classes';
  const evidence = `${most.name} has ${ofLabels} of ${counted}, but ${ofHeldOut} of the test photos`;
  return [`the labels are lopsided: ${evidence}; check that class on the review page`];
}
