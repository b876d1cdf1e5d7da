/** The table that compares runs class by class, on all held-out examples. */
import type { ComponentChildren, JSX } from 'preact';
import { shownChange, verdictOn } from '../../runs/chance';
import { leadingClasses, type MeasuredClass, measuredClasses } from '../../runs/class_measures';
import type { ClassMeasure } from '../../runs/criterion';
import { type ClassResults, displayName } from '../../runs/details';
import { shownModel } from '../../runs/result';
import { DEFAULT_KIND } from '../../schemas/generated/constants';
import { MEASURES } from '../../schemas/generated/measures';
import { CLASS_MEASURES, FEW_CLASS_EXAMPLES } from '../../schemas/generated/results';
import { capital, changeText, NONE, percent } from '../format';
import type { Loadable } from '../loading';
import { type Metric, metricBy, wholePointsText } from '../metric';
import { MAX_CLASSES } from '../parts/class_measures';
import { Card } from '../parts/elements';
import { useFirstRows } from '../parts/tables';
import { useDetails } from '../run_objects';
import { ByRun, type Compared, MAX_RUNS } from './by_run';

/** Show one measure of each class, rare classes first. Without a `measure`, it is the class's accuracy, or recall. */
export function ByClass({ names, runs, measure }: Compared & { measure: ClassMeasure | null }): JSX.Element | null {
  // Preact needs the same number of hooks in each rendering, whatever the number of runs.
  const padded = Array.from({ length: MAX_RUNS }, (_, index) => runs[index] ?? runs[0]!);
  const loaded = padded.map((run) => useDetails(run)).slice(0, runs.length);
  const base = loaded.map((details) => classesIn(details, 'base'));
  const latest = loaded.map((details) => classesIn(details, 'updated'));
  const leading = latest.flatMap((classes, index) => leadingClasses(classes, runs[index]!.playback.view));
  const classes = [...new Set([...leading, ...latest.flat()].map(({ name }) => name))];
  const [shown, more] = useFirstRows(classes, MAX_CLASSES, 'classes');
  if (classes.length === 0) return null;
  const title = `${measure === null ? 'Accuracy' : capital(CLASS_MEASURES[measure])} by class`;
  const cell = (name: string, runIndex: number): ComponentChildren => {
    const before = base[runIndex]!.find((measured) => measured.name === name);
    const after = latest[runIndex]!.find((measured) => measured.name === name);
    const { view } = runs[runIndex]!.playback;
    if (!before || !after) return NONE;
    if (!view.has.untrained_base) return changeCell(before, after, measure);
    // An untrained head only guesses, so neither its score nor a gain over it means anything.
    return shownModel(view) === undefined ? NONE : valueText(after, measure);
  };
  return (
    <Card title={title} id="by-class">
      <ByRun
        label={title}
        first="Class"
        names={names}
        rows={shown.map((name) => ({ name: displayName(name), cells: runs.map((_, index) => cell(name, index)) }))}
      />
      {more}
    </Card>
  );
}

function classesIn({ value, isLoading }: Loadable<ClassResults>, model: 'base' | 'updated'): readonly MeasuredClass[] {
  // While loading, the value can be that of a run that was removed from the comparison.
  return value === null || isLoading ? [] : measuredClasses(value, model);
}

/** Return the formats of a measure that is a plain number, or null for a percentage. */
const plainMetricOf = (measure: ClassMeasure | null): Metric | null =>
  measure !== null && MEASURES[measure].unit === 'plain' ? metricBy(measure, DEFAULT_KIND) : null;

/** Format a class's value. A percentage of a few examples would mislead, so count the right ones instead. */
function valueText(measured: MeasuredClass, measure: ClassMeasure | null): string {
  const value = measured[measure ?? 'recall'];
  const { examples } = measured;
  if (value === null) return NONE;
  if (measure === null && examples < FEW_CLASS_EXAMPLES) return `${Math.round(value * examples)} of ${examples}`;
  return plainMetricOf(measure)?.text(value) ?? percent(value);
}

/** Show a class's value with the run's result, and its change since the base model. */
function changeCell(base: MeasuredClass, latest: MeasuredClass, measure: ClassMeasure | null): ComponentChildren {
  const before = base[measure ?? 'recall'];
  const after = latest[measure ?? 'recall'];
  if (before === null || after === null) return NONE;
  const { examples } = latest;
  if (measure === null && examples < FEW_CLASS_EXAMPLES) return changeText(before, after, examples);
  const plainMetric = plainMetricOf(measure);
  return (
    <>
      {valueText(latest, measure)}{' '}
      <small data-tone={verdictOn('share', before, after, examples)}>
        {plainMetric ? plainMetric.change(shownChange(plainMetric, before, after)) : wholePointsText(before, after)}
      </small>
    </>
  );
}
