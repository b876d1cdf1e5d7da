/**
 * Chooses the figures that say how good a run's model is.
 *
 * A reading is one such figure, with the simple alternatives that the run has measured: the base model, always guessing
 * the most frequent class, or a site that trains alone. The first reading leads the page. That is usually the accuracy,
 * but another one comes first where the accuracy says little, as with a rare class.
 */
import { bestRound, isIndependent, isOutdone, reportedScore, resultOf, type ScoredRound } from '../../runs/best';
import { examplesOfMean } from '../../runs/chance';
import {
  guessOf,
  leadingClasses,
  meansOf,
  type MeasuredClass,
  measuredClasses,
  rareClasses,
} from '../../runs/class_measures';
import { hasBestRound, onlyGuesses } from '../../runs/contents';
import { type ClassMeasure, classOf, isNamed, needsClasses, valueIn } from '../../runs/criterion';
import { changes, type ClassResults, displayName } from '../../runs/details';
import { userCurves } from '../../runs/real_users';
import { baseScoreOf, countInResult, heldOutCount, shownModel } from '../../runs/result';
import type { RunView } from '../../runs/run_view';
import { sum } from '../../runs/statistics';
import type { Pool } from '../../runs/visitors';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { counted, percent, quantity } from '../format';
import { fitCriterion, measuredOn, type Metric, metricIn, reportedCriteria } from '../metric';
import { poolText, roundName, roundRange, thingsOf } from '../run_texts';
import { wordingOf } from '../wording';

export interface Alternative {
  /** For the middle of a sentence: "the base model". */
  readonly name: string;
  readonly value: number;
}

export interface Reading {
  readonly metric: Metric;
  readonly value: number;
  /** The number of examples behind the value, or 0 if it is unknown. */
  readonly examples: number;
  /** What was measured, and on what. */
  readonly label: string;
  /** Whose value it is: "round 5". */
  readonly model: string;
  /** The strongest comes first: a gain over random weights would flatter a model that has learned nothing. */
  readonly alternatives: readonly Alternative[];
}

/**
 * What readings are taken from. `shown` is the model that the page is about, and `details` are its results by class.
 */
interface Evidence {
  readonly view: RunView;
  readonly shown: ScoredRound;
  readonly details: ClassResults | null;
  /** The name of the model of round 0. */
  readonly baseName: string;
}

/** With fewer held-out examples, a single one changes the accuracy by more than a point. */
const FEW_EXAMPLES = 100;
/** Most figures for named means. The curves and tables show all. */
const MAX_NAMED_MEANS = 2;
/** Most classes with figures of their own. More would push the other figures out of their row. */
const MAX_NAMED_CLASSES = 3;

/**
 * Return the readings of the run's result, the most important one first. Without any evaluation, only the reports of a
 * website's visitors remain.
 */
export function readingsOf(view: RunView, details: ClassResults | null, baseName: string): Reading[] {
  const shown = shownModel(view);
  if (shown === undefined) return ofVisitors(view);
  const evidence = { view, shown, details, baseName };
  const read = (criterion: string): Reading[] => ofCriterion(evidence, criterion);
  if (view.has.coefficients) return read(fitCriterion(view.has));
  const [main, ...others] = reportedCriteria(view);
  const namedMeans = others.filter((criterion) => isNamed(criterion) && criterion !== view.best_by);
  // The measure that selects the best round leads, unless it is the main one anyway. Rare classes come before the main
  // measure, which would hide their errors. Metrics of custom code and an earlier best model come last.
  return [
    ...(view.best_by === main ? [] : read(view.best_by)),
    ...ofClasses(evidence),
    ...read(main),
    ...namedMeans.slice(0, MAX_NAMED_MEANS).flatMap(read),
    ...ofEarlierBest(evidence),
  ];
}

/** Return the reading of a model, without the alternatives that lack a value. */
function reading(
  { view, shown, baseName }: Evidence,
  measured: Pick<Reading, 'metric' | 'value' | 'examples' | 'label'>,
  candidates: readonly { readonly name: string; readonly value: number | null }[],
): Reading {
  const alternatives = candidates.filter((candidate): candidate is Alternative => candidate.value !== null);
  const { isLessBetter } = measured.metric;
  // For a metric of custom code, it can be unknown which direction is better.
  if (isLessBetter !== null) alternatives.sort((a, b) => (isLessBetter ? a.value - b.value : b.value - a.value));
  const trained = wordingOf(view.has).trainedModel(shown.round);
  return { ...measured, model: shown.round === 0 ? baseName : trained, alternatives };
}

const alwaysText = (name: string): string => `always “${displayName(name)}”`;

/** Name the examples on which the model was measured, with their number if they are few. */
function examplesText({ view, shown, details }: Evidence): string {
  if (isIndependent(view, shown)) return 'the test split';
  // Without details, the number of examples is unknown and is not shown.
  const count = details === null ? Infinity : sum(changes(details).map(({ examples }) => examples));
  return `test ${thingsOf(view.kind)}${count < FEW_EXAMPLES ? ` (only ${count})` : ''}`;
}

/** Return the results by class on the examples behind the model's result, or null if they are unknown. */
const detailsOfResult = ({ view, shown, details }: Evidence): ClassResults | null =>
  isIndependent(view, shown) ? (details?.split ?? null) : details;

const examplesOfClasses = (classes: readonly MeasuredClass[]): number =>
  examplesOfMean(classes.map(({ examples }) => examples));

/** Count the held-out examples that a criterion rests on. For a measure by class, the sizes of the classes decide. */
function examplesBehind({ view, shown, details }: Evidence, criterion: string): number {
  if (!needsClasses(criterion) || details === null) return heldOutCount(view, shown.round, criterion);
  const classes = measuredClasses(details, 'updated');
  const named = classes.filter(({ name }) => name === classOf(criterion));
  return examplesOfClasses(named.length > 0 ? named : classes);
}

/** Return the reading of a criterion, or none without a value. Sites can give two: their mean, and the pooled value. */
function ofCriterion(evidence: Evidence, criterion: string): Reading[] {
  const { view, shown, baseName } = evidence;
  const details = detailsOfResult(evidence);
  const value = valueIn(resultOf(view, shown), criterion, view.best_by);
  if (value === null) return [];
  const metric = metricIn(view, criterion);
  const examples = countInResult(view, shown, examplesBehind(evidence, criterion));
  // The pooled value is measured on all held-out examples together, even if they are at several sites.
  const pooled = { metric, value, examples, label: metric.name + measuredOn(criterion, examplesText(evidence)) };

  const baselines = [{ name: baseName, value: valueIn(baseScoreOf(view, shown), criterion, view.best_by) }];
  const guess = details !== null && view.has.classes ? guessOf(measuredClasses(details, 'updated')) : null;
  if (guess !== null) baselines.push({ name: alwaysText(guess.name), value: guess.values.get(criterion) ?? null });
  // For a numeric label, the default criterion is R², which is 0 for always predicting the mean.
  if (view.has.regression && criterion === DEFAULT_CRITERION) baselines.push({ name: 'always the mean', value: 0 });

  const sites = meanOfSites(evidence, criterion);
  if (sites === null) return [reading(evidence, pooled, baselines)];
  const alone = { name: 'the local-only baseline', value: sites.alone };
  if (isIndependent(view, shown)) {
    // A site scores both halves of its examples, so its scores cannot be compared with a result on the report half.
    const label = `${metric.name} on all test examples, averaged over ${quantity(sites.count, 'sites')}`;
    const mean = { metric, value: sites.together, examples: examplesBehind(evidence, criterion), label };
    return [reading(evidence, pooled, baselines), reading(evidence, mean, [alone])];
  }
  // One reading is enough if the sites' mean and the pooled value look the same after rounding.
  if (metric.text(sites.together) === metric.text(value)) return [reading(evidence, pooled, [alone, ...baselines])];
  // A pooled AUC or R² is not the mean of those of the sites, so only two means can be compared.
  const label = `${pooled.label}, averaged over ${quantity(sites.count, 'sites')}`;
  return [
    reading(evidence, { metric, value: sites.together, examples, label }, [alone]),
    reading(evidence, { ...pooled, label: `${pooled.label}, pooled` }, baselines),
  ];
}

/**
 * Average the sites' scores for the run's model (`together`) and for the best model that each has trained `alone`,
 * weighted by their held-out examples. Only sites with both scores count. Returns null if there is no such mean.
 */
function meanOfSites(
  { view, shown }: Evidence,
  criterion: string,
): Record<'together' | 'alone' | 'count', number> | null {
  const sites = [...view.real_users.values()].flatMap((site) => {
    const evaluation = site.evaluations.get(shown.round);
    const together = valueIn(evaluation?.score, criterion, view.best_by);
    const [, alone] = userCurves(view, site, criterion, shown.round).bestAlone ?? [];
    if (together === null || alone === undefined || !evaluation?.examples) return [];
    return { together, alone, examples: evaluation.examples };
  });
  if (sites.length === 0) return null;
  const examples = sum(sites.map((site) => site.examples));
  const mean = (which: 'together' | 'alone'): number =>
    sum(sites.map((site) => site[which] * site.examples)) / examples;
  return { together: mean('together'), alone: mean('alone'), count: sites.length };
}

/**
 * Return the recall of each leading class, which are the rare ones and the one that `best_by` names. Many rare classes
 * get one mean instead, and a single class also gets its precision.
 */
function ofClasses(evidence: Evidence): Reading[] {
  const { view, shown, baseName } = evidence;
  if (evidence.details === null || !view.has.classes) return [];
  // Without counts on the test split, use those among all test examples, which the labels then name.
  const details = detailsOfResult(evidence) ?? evidence.details;
  const isOnSplit = details !== evidence.details;
  const classes = measuredClasses(details, 'updated');
  const guess = guessOf(classes);
  // A base model that is worse than guessing probably has random weights. Those reach a high recall of a rare class by
  // predicting it far too often, so the guess is the alternative then.
  const isBaseBelowGuess = guess !== null && (view.base?.accuracy ?? 0) < guess.values.get('accuracy')!;
  // The rival is the only alternative of these readings. Without classes, it has no value and is left out.
  const rival = isBaseBelowGuess
    ? { name: alwaysText(guess.name), classes: guess.classes }
    : { name: baseName, classes: baseScoreOf(view, shown) ? measuredClasses(details, 'base') : [] };
  const things = thingsOf(view.kind);
  const counts = (examples: number): string =>
    isOnSplit ? `${quantity(examples, things)} of the test split` : quantity(examples, `test ${things}`);
  const whole = isOnSplit ? 'the test split' : `all test ${things}`;
  /** Return the mean of a measure over a group of classes, beside the rival's mean over the same classes. */
  const read = (name: string, measure: ClassMeasure, group: readonly MeasuredClass[]): Reading => {
    const indices = new Set(group.map(({ index }) => index));
    const examples = sum(group.map((member) => member.examples));
    const label = `${name} on ${measure === 'recall' ? counts(examples) : whole}`;
    const before = meansOf(rival.classes.filter(({ index }) => indices.has(index)))[measure];
    const value = meansOf(group)[measure]!;
    const measured = { metric: metricIn(view, measure), value, examples: examplesOfClasses(group), label };
    return reading(evidence, measured, [{ name: rival.name, value: before }]);
  };
  // All test examples decide which classes are rare, as in the tables of the page.
  const allClasses = measuredClasses(evidence.details, 'updated');
  const inResult = (group: readonly MeasuredClass[]): MeasuredClass[] =>
    group.flatMap(({ index }) => classes.filter((measured) => measured.index === index));
  const leading = inResult(leadingClasses(allClasses, view));
  if (leading.length > MAX_NAMED_CLASSES) {
    const rare = inResult(rareClasses(allClasses));
    return [read(`mean recall of ${counted(rare.length)} rare classes`, 'recall', rare)];
  }
  const measures: readonly ClassMeasure[] = leading.length === 1 ? ['recall', 'precision'] : ['recall'];
  return leading.flatMap((leader) =>
    measures.flatMap((measure) => {
      const criterion = `${measure}:${leader.name}`;
      // `readingsOf` has already put the reading of `best_by` first.
      return criterion === view.best_by ? [] : read(metricIn(view, criterion).name, measure, [leader]);
    }),
  );
}

/** Return the value of the best model, if an open run chooses one and it is not the newest. */
function ofEarlierBest(evidence: Evidence): Reading[] {
  const { view, shown } = evidence;
  const best = view.finished_at === null ? bestRound(view) : null;
  if (best === null || best.round === shown.round || !hasBestRound(view.has)) return [];
  if (onlyGuesses(view.has, best.round)) return [];
  const value = valueIn(reportedScore(best), view.best_by, view.best_by);
  const metric = metricIn(view, view.best_by);
  // One half of the examples has selected the round, so another round can look better on all examples or on the report
  // half. The label then avoids the word "best".
  const mayLookWorse = isOutdone(view, best) || best.halves !== null;
  const where = best.halves === null ? '' : ', on the test split';
  const label = `${metric.name} of the ${mayLookWorse ? 'chosen' : 'best'} model: ${roundName(best.round)}${where}`;
  return value === null ? [] : [reading({ ...evidence, shown: best }, { metric, value, examples: 0, label }, [])];
}

/** Return how often visitors have lately found the model right, beside the same share at the start. */
function ofVisitors(view: RunView): Reading[] {
  const pools = view.visitors?.pools ?? [];
  const latest = pools.at(-1);
  if (latest === undefined) return [];
  const shareOf = ({ right, count }: Pool): number => right / count;
  const first = pools[0]!;
  return [
    {
      metric: { ...metricIn(view), text: (share) => percent(share) },
      value: shareOf(latest),
      examples: Math.min(first.count, latest.count),
      label: `right on ${poolText(view, latest)}, as visitors report`,
      model: roundRange(latest),
      alternatives: first === latest ? [] : [{ name: roundRange(first), value: shareOf(first) }],
    },
  ];
}
