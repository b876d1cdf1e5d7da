/** The figures at the top of a run's page. Where the accuracy says little, they begin with what says more. */
import type { JSX } from 'preact';
import { areComparable, bestRound, isIndependent, keptRounds, resultOf, type ScoredRound } from '../../runs/best';
import {
  type Guess,
  guessOf,
  leadingClasses,
  meansOf,
  type MeasuredClass,
  measuredClasses,
  rareClasses,
} from '../../runs/class_measures';
import { hasEvaluations } from '../../runs/contents';
import { type ClassMeasure, isNamed, merit, valueIn } from '../../runs/criterion';
import { changes, type ClassResults, displayName } from '../../runs/details';
import { formatSeconds } from '../../runs/durations';
import { ownAccuracyByRound, type RunView } from '../../runs/run_view';
import { usualSeconds } from '../../runs/timing';
import { counted, NONE, quantity, roundName, roundsText } from '../format';
import { errorText, measuredOn, type Metric, metricBy, metricOf, reportedCriteria, thingsOf, toneOf } from '../metric';
import { Figure } from './elements';
import { VisitorFigures } from './visitors';

/** With fewer held-out examples, a single one changes the accuracy by more than a point. */
const FEW_EXAMPLES = 100;
/** Most figures for the named means of the users' own code. The curves and the table of rounds have all. */
const MAX_NAMED_MEANS = 2;

export function Headline({ view, details }: { view: RunView; details: ClassResults | null }): JSX.Element {
  const { kind, has } = view;
  const [main, ...others] = reportedCriteria(view);
  const scored = keptRounds(view);
  const [base, latest, best] = [scored[0], scored.at(-1), bestRound(view)];
  const best_by = best === null && !has.held_out ? main : view.best_by;
  const hasChange = latest !== base && areComparable(view, 0, latest!.round);
  const pooled = latest && view.pooled.get(latest.round);
  const metric = metricOf(kind);
  const things = thingsOf(kind);
  const rounds = [...view.rounds.values()];
  const trained = rounds.reduce((sum, round) => sum + round.trained_images, 0);
  const usual = usualSeconds(rounds);
  const own = ownAccuracyByRound(view);
  const ownRound = own.size === 0 ? undefined : Math.max(...own.keys());
  const count = details === null ? Infinity : changes(details).reduce((sum, { examples }) => sum + examples, 0);
  const few = count < FEW_EXAMPLES ? ` (only ${count})` : '';
  const on = (model?: ScoredRound): string =>
    model && isIndependent(view, model) ? 'the report half' : `held-out ${things}${few}`;
  const valueOf = (model: ScoredRound | undefined, criterion: string): number | null =>
    valueIn(model && resultOf(view, model), criterion, best_by);
  const guess = details !== null && has.classes ? guessOf(measuredClasses(details, 'updated')) : null;
  const result = (criterion: string): JSX.Element => {
    const measure = metricBy(criterion, kind);
    const label = `${measure.name}${measuredOn(criterion, on(latest))}${ofModel(latest?.round)}`;
    const before = valueOf(base, criterion);
    const guessed = guess?.values.get(criterion) ?? null;
    // Random weights can be far below a guess, and a gain over them would flatter a model that has learned nothing.
    const isGuessBetter = guess !== null && guessed !== null && before !== null && guessed > before;
    if (isGuessBetter && latest !== base) {
      const against = `against ${measure.text(guessed)} for always “${displayName(guess.name)}”`;
      return (
        <Change metric={measure} label={`${label}, ${against}`} value={valueOf(latest, criterion)} before={guessed} />
      );
    }
    return (
      <Change metric={measure} label={label} value={valueOf(latest, criterion)} before={hasChange ? before : null} />
    );
  };
  const isBaseBelowGuess = (valueOf(base, 'accuracy') ?? 0) < (guess?.values.get('accuracy') ?? 0);
  const rival = isBaseBelowGuess ? guess : null;
  const ofClasses = details !== null && has.classes ? classFigures(view, details, hasChange, rival) : [];
  const namedMeans = others.filter((criterion) => isNamed(criterion) && criterion !== best_by);
  const isOrdinary = ofClasses.length === 0 && best_by === main && !view.has_stop_rule;
  const isBestEarlier =
    best !== null &&
    (view.has_stop_rule ? best.round !== latest!.round : merit(best.score, best_by) > merit(latest!.score, best_by));
  const bestFigure = isBestEarlier && (
    <Figure
      value={metricBy(best_by, kind).text(valueOf(best, best_by))}
      label={
        // On the report half, a later round can have a better value.
        isIndependent(view, best)
          ? `${metricBy(best_by, kind).name} on ${on(best)} of the best model: ${roundName(best.round)}`
          : `best ${metricBy(best_by, kind).name}${measuredOn(best_by, on(best))}: ${roundName(best.round)}`
      }
    />
  );
  return (
    <dl class="figures">
      {best_by !== main && result(best_by)}
      {best_by !== main && bestFigure}
      {ofClasses}
      {(has.held_out || latest) && result(main)}
      {namedMeans.slice(0, MAX_NAMED_MEANS).map(result)}
      {has.quantity && hasEvaluations(has) && (
        <Figure value={errorText(latest && resultOf(view, latest).mean_absolute_error)} label="mean absolute error" />
      )}
      {best_by === main && bestFigure}
      {isOrdinary && ownRound !== undefined && (
        <Change
          metric={metric}
          label={`${metric.name} on own ${things}${ofModel(ownRound)}`}
          value={own.get(ownRound)}
          before={ownRound === 0 ? null : own.get(0)}
        />
      )}
      {pooled && <Figure value={`${pooled.length} of ${view.users}`} label="sites in the pooled scores" />}
      <VisitorFigures view={view} />
      <Figure value={roundsText(view)} label="rounds completed" />
      {isOrdinary && has.labels && has.user_figures && <Figure value={trained} label="training examples processed" />}
      {ofClasses.length === 0 && !has.visitors && (
        <Figure value={usual === null ? NONE : formatSeconds(usual)} label="median round duration" />
      )}
    </dl>
  );
}

/** Name the model at the end of a label. */
const ofModel = (round: number | undefined): string =>
  round === undefined ? '' : round === 0 ? ' with the base model' : ` after round ${round}`;

/** Maximum number of classes with figures of their own. More would push the other figures out of their row. */
const MAX_NAMED_CLASSES = 3;

/**
 * Return the recall of each leading class on all held-out examples, or one mean for many rare classes. A single class
 * also gets its precision. Changes count from the base model, or from `rival` if there is one.
 */
function classFigures(view: RunView, details: ClassResults, hasChange: boolean, rival: Guess | null): JSX.Element[] {
  const before = rival?.classes ?? measuredClasses(details, 'base');
  const classes = measuredClasses(details, 'updated');
  const things = `held-out ${thingsOf(view.kind)}`;
  const figure = (name: string, measure: ClassMeasure, of: readonly MeasuredClass[]): JSX.Element => {
    const indices = new Set(of.map(({ index }) => index));
    const examples = of.reduce((sum, each) => sum + each.examples, 0);
    return (
      <Change
        key={name}
        metric={metricBy(measure, view.kind)}
        label={`${name} on ${measure === 'recall' ? quantity(examples, things) : `all ${things}`}`}
        value={meansOf(of)[measure]}
        before={hasChange ? meansOf(before.filter(({ index }) => indices.has(index)))[measure] : null}
      />
    );
  };
  const leading = leadingClasses(classes, view);
  if (leading.length > MAX_NAMED_CLASSES) {
    const rare = rareClasses(classes);
    return [figure(`mean recall of ${counted(rare.length)} rare classes`, 'recall', rare)];
  }
  const measures: readonly ClassMeasure[] = leading.length === 1 ? ['recall', 'precision'] : ['recall'];
  return leading.flatMap((each) =>
    measures.flatMap((measure) => {
      const criterion = `${measure}:${each.name}`;
      return criterion === view.best_by ? [] : figure(metricBy(criterion, view.kind).name, measure, [each]);
    }),
  );
}

/** The value of a metric, and its change since an earlier model. */
export function Change(props: {
  metric: Metric;
  label: string;
  value: number | null | undefined;
  before: number | null | undefined;
}): JSX.Element {
  const { metric, label, value = null, before = null } = props;
  const change = value === null || before === null ? null : value - before;
  return (
    <Figure
      value={
        <>
          {metric.text(value)}{' '}
          {change !== null && <small data-tone={toneOf(metric, change)}>{metric.change(change)}</small>}
        </>
      }
      label={label}
    />
  );
}
