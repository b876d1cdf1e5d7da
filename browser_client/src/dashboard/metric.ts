/** Chooses the `Metric` that names and formats each criterion of a run. Mirrors agents/core/views/metric.py. */
import { scoredRounds } from '../runs/best';
import { NO_CLEAR_CHANGE, shownChange, type Spread, type Verdict, verdictOn } from '../runs/chance';
import { type TaskTraits, traitsOf } from '../runs/contents';
import {
  classOf,
  criteriaIn,
  isMoreBetter,
  isNamed,
  keyOf,
  MEASURE_KEYS,
  measureOf,
  needsClasses,
  valueIn,
} from '../runs/criterion';
import { displayName } from '../runs/details';
import type { RunView } from '../runs/run_view';
import { DEFAULT_KIND } from '../schemas/generated/constants';
import type { Score } from '../schemas/generated/events';
import { MEASURES, R2 as R2_MEASURE } from '../schemas/generated/measures';
import { CONCORDANCE, DEFAULT_CRITERION, HIDDEN_GAP } from '../schemas/generated/results';
import { NONE, percent, signedCount, signedPoints, toDecimals, toSignificant } from './format';

export interface Metric {
  readonly name: string;
  /** What `change` counts, for labels. */
  readonly unitOfChange: string;
  /** Null if that is unknown. */
  readonly isLessBetter: boolean | null;
  readonly spread: Spread;
  /** The furthest that a chart's axis reaches below the highest value. */
  readonly axisSpan?: number;
  text(value: number | null): string;
  /** Format the difference between two values, with its sign. */
  change(difference: number): string;
}

const threeDecimals: Metric['text'] = (value) => toDecimals(value, 3);

/** Three decimals cannot show a smaller value. A reported δ of 1e-5 would read as 0, and so overstate the privacy. */
const SMALLEST_DECIMAL = 0.001;

/** Format a custom metric with three decimals, or in scientific notation if it is tiny. */
export function namedMean(value: number | null): string {
  if (!value || Math.abs(value) >= SMALLEST_DECIMAL) return threeDecimals(value);
  return value.toExponential(2);
}

/** Return the name and the formats of a built-in measure. */
function metricOfMeasure({ name, unit, is_more_better }: (typeof MEASURES)[keyof typeof MEASURES]): Metric {
  const isLessBetter = !is_more_better;
  const spread = isLessBetter ? 'loss' : 'share';
  if (unit === 'percent') {
    return {
      name,
      unitOfChange: 'percentage points',
      isLessBetter,
      spread,
      text: (value) => percent(value, 1),
      change: (difference) => signedPoints(100 * difference),
    };
  }
  return {
    name,
    unitOfChange: `change of ${name}`,
    isLessBetter,
    spread,
    text: threeDecimals,
    change: (difference) => `${difference >= 0 ? '+' : '−'}${threeDecimals(Math.abs(difference))}`,
  };
}

export const ACCURACY = metricOfMeasure(MEASURES.accuracy);
/** What pages call the accuracy if a labeller has chosen the labels. */
const AGREEMENT: Metric = { ...ACCURACY, name: 'agreement' };
export const AUC = metricOfMeasure(MEASURES.auc);
/** One very negative R² would flatten a curve. This range still has a guess's 0 below a perfect 1. */
const R2_AXIS_SPAN = 1.5;
const R2: Metric = { ...metricOfMeasure(R2_MEASURE), spread: 'r2', axisSpan: R2_AXIS_SPAN };

/**
 * Return the default metric of a task type. The result is one of two constant objects, so `sharedText` can compare
 * metrics by identity.
 */
export const metricOf = (kind: string): Metric => (traitsOf(kind).regression ? R2 : ACCURACY);

/** Return the metric of a criterion, with a name such as "mean F1" or "recall of fraud". */
export function metricBy(criterion: string, kind: string): Metric {
  if (isNamed(criterion)) {
    const isMore = isMoreBetter(criterion);
    const isLessBetter = isMore === null ? null : !isMore;
    // A named mean has no unit, like the loss.
    return { ...metricOfMeasure(MEASURES.loss), name: classOf(criterion), isLessBetter, spread: null, text: namedMean };
  }
  if (keyOf(criterion) === DEFAULT_CRITERION) return metricOf(kind);
  const metric = metricOfMeasure(MEASURES[keyOf(criterion)]);
  const hasValuePerClass = measureOf(criterion) !== null;
  if (!hasValuePerClass) return metric;
  const className = classOf(criterion);
  const name = className === '' ? `mean ${metric.name}` : `${metric.name} of ${displayName(className)}`;
  return { ...metric, name };
}

/** Return the metric of a criterion, under the name that pages about this run give it. */
export function metricIn({ kind, has }: RunView, criterion: string = DEFAULT_CRITERION): Metric {
  const metric = metricBy(criterion, kind);
  return has.labeller && !has.true_classes && metric === ACCURACY ? AGREEMENT : metric;
}

/** Return the metric on the users' own examples, whose true classes a run with a labeller never knows. */
export const ownMetricIn = (view: RunView): Metric => (view.has.true_classes ? AGREEMENT : metricIn(view));

/**
 * Return the words that say on which examples a criterion was measured. A named mean gets none, because the users' code
 * may have measured it on the training examples.
 */
export const measuredOn = (criterion: string, examples: string): string =>
  isNamed(criterion) ? '' : ` on ${examples}`;

/** A difference as pages show it. Only a clear gain or loss has a colour. */
export interface JudgedChange {
  readonly text: string;
  readonly tone: Verdict | null;
}

/** Judge and word a change on this many examples: "+3.1", or "no clear change". */
export function judgedChange(metric: Metric, before: number, after: number, examples: number): JudgedChange {
  const tone = verdictOn(metric.spread, before, after, examples);
  if (tone === 'unclear') return { text: NO_CLEAR_CHANGE, tone };
  const change = shownChange(metric, before, after);
  return { text: change === 0 ? '±0' : metric.change(change), tone };
}

/**
 * Format the change of an accuracy that is shown in whole percent, as that of a class is: "−22". If both values look
 * the same, it has a decimal, so that a small loss is not shown as 0.
 */
export function wholePointsText(before: number, after: number): string {
  const whole = Math.round(100 * shownChange({ text: percent }, before, after));
  if (whole !== 0) return signedCount(whole);
  const fine = shownChange(ACCURACY, before, after);
  return fine === 0 ? '0' : ACCURACY.change(fine);
}

/**
 * Return a criterion to show beside accuracy and loss, or null.
 *
 * `best_by` is the criterion by which the run selects its best round. It is returned if only classifiers have it, as
 * with F1. Otherwise the mean recall is returned if it is at least `HIDDEN_GAP` below the accuracy, because frequent
 * classes then hide that rare ones fail.
 */
export function furtherCriterion({ best_by, has }: RunView, score: Score | undefined): string | null {
  if (needsClasses(best_by)) return best_by;
  // The classes of a language model are tokens, most of which are rare anyway.
  if (score === undefined || score.recall === null || score.accuracy === null || !has.named_classes) return null;
  return score.accuracy - score.recall >= HIDDEN_GAP ? 'recall' : null;
}

/** Return the criterion of a fit: AUC if logistic, R² if linear, concordance for survival. */
export function fitCriterion({ classes, regression }: TaskTraits): string {
  if (classes) return 'auc';
  return regression ? DEFAULT_CRITERION : `max:${CONCORDANCE}`;
}

/** Return the criteria that the run's newest score has, or else the expected ones. The first is the main one. */
export function reportedCriteria(view: RunView): readonly [string, ...string[]] {
  // A survival model predicts neither a class nor a number, and is judged only by how it ranks risks.
  if (view.kind === 'survival') return [fitCriterion(view.has)];
  // On its own held-out examples, the server always measures these two, unless the users' code does the evaluation.
  if (view.has.held_out && view.kind !== 'code') return [DEFAULT_CRITERION, 'loss'];
  // Otherwise only an actual score shows what is measured. Before the first one, guess from the type of the model.
  const score = scoredRounds(view).at(-1)?.score ?? firstScoreOfSites(view);
  const [main, ...others] = score ? criteriaIn(score, view.best_by) : [];
  if (main !== undefined) return [main, ...others];
  return view.has.classes || view.has.regression ? [DEFAULT_CRITERION] : ['loss'];
}

/** Return any score of a single site. It shows which criteria to expect before the scores of all sites are combined. */
function firstScoreOfSites(view: RunView): Score | null {
  const evaluations = [...view.real_users.values()].flatMap((site) => [...site.evaluations.values()]);
  return evaluations.find(({ score }) => score)?.score ?? null;
}

/** Return the criteria for which one of the runs has a curve, except the loss. */
export function criteriaOf(views: readonly RunView[]): readonly string[] {
  const candidates = new Set([...MEASURE_KEYS, ...views.map(({ best_by }) => best_by)]);
  // The score of the base model shows which criteria the run measures.
  const isMeasured = (criterion: string): boolean =>
    views.some(({ base, best_by }) => criterion === best_by || valueIn(base, criterion, best_by) !== null);
  // `reportedCriteria` covers accuracy, loss and named means. It omits criteria for classifiers, such as F1.
  const reported = new Set(views.flatMap(reportedCriteria).filter((criterion) => criterion !== 'loss'));
  const ofClassifiers = [...candidates].filter(needsClasses).filter(isMeasured);
  return [...reported, ...ofClassifiers];
}

/** Format a score without knowing the task type: "74.2%" or "R² 0.742". */
export function scoreText(score: Score): string {
  const accuracy = valueIn(score, DEFAULT_CRITERION, DEFAULT_CRITERION);
  const [main = 'loss'] = criteriaIn(score);
  // Without an accuracy, show the score's first measure: the loss or a custom metric. No task type changes their names.
  const metric = metricBy(main, DEFAULT_KIND);
  if (accuracy === null) return `${metric.name} ${metric.text(valueIn(score, main, main))}`;
  // Only a regression has a mean absolute error, and its `accuracy` holds R².
  return score.mean_absolute_error === null ? ACCURACY.text(accuracy) : `${R2.name} ${R2.text(accuracy)}`;
}

/** Return the name of the metric that several runs share, or "score" if they have different ones. */
export function sharedName(metrics: readonly Metric[]): string {
  const names = new Set(metrics.map(({ name }) => name));
  if (names.size > 1) return 'score';
  return [...names][0] ?? ACCURACY.name;
}

/** Format a value on an axis that several runs share. If they have different metrics, it has no unit. */
export const sharedText = (kinds: readonly string[]): Metric['text'] =>
  new Set(kinds.map(metricOf)).size > 1 ? threeDecimals : metricOf(kinds[0] ?? DEFAULT_KIND).text;

export const errorText = (error: number | null | undefined): string =>
  error === null || error === undefined ? NONE : toSignificant(error);
