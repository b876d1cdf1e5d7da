/**
 * The page that compares runs side by side. Its tables of results are in compare/.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { hasEvaluations } from '../../runs/contents';
import { measureOf } from '../../runs/criterion';
import { modelCurve, type XAxis } from '../../runs/curves';
import { formatSeconds } from '../../runs/durations';
import { roundsDone, type RunView } from '../../runs/run_view';
import { differences, settingsOf, shortDigest } from '../../runs/settings_table';
import { roundSeconds } from '../../runs/timing';
import { DEFAULT_KIND } from '../../schemas/generated/constants';
import { DEFAULT_CRITERION } from '../../schemas/generated/results';
import { ByClass } from '../compare/by_class';
import { ByRun, type Compared, MAX_RUNS, titleAmong } from '../compare/by_run';
import { OtherData } from '../compare/other_data';
import { Results } from '../compare/results';
import { useModel } from '../context';
import { capital, NONE, percent } from '../format';
import { metricBy, metricIn, sharedName, sharedText } from '../metric';
import { isMissing } from '../model';
import { type Curve, LineChart } from '../parts/charts';
import { Banner, Card, Link, markedIn } from '../parts/elements';
import { Heading } from '../parts/heading';
import { AxisChoice, rangeOfChance, useCriterion } from '../parts/learning_curves';
import { reportedPoints } from '../parts/visitors';
import { runStartOf } from '../run_objects';
import { roundName } from '../run_texts';
import { labelOf } from '../setting_names';

export function ComparePage({ names }: { names: readonly string[] }): JSX.Element {
  const dashboard = useModel();
  const shown = names.slice(0, MAX_RUNS);
  const missing = shown.filter((name) => isMissing(dashboard.run(name)));
  // A run's index in `available` gives its colour, the CSS variable `run-N`, here and in the charts.
  const available = shown.filter((name) => !missing.includes(name));
  const runs = available.map((name) => dashboard.run(name));
  const others = dashboard.comparable.filter((name) => !shown.includes(name));
  const without = (name: string): readonly string[] => shown.filter((other) => other !== name);
  return (
    <>
      <Heading title="Compare runs" />
      <div class="tools compared">
        {shown.map((name) => (
          <span class="chosen" key={name} style={markedIn(`run-${available.indexOf(name)}`)}>
            <Link to={{ view: 'run', run: name }}>{titleAmong(name, shown)}</Link>
            <Link to={{ view: 'compare', runs: without(name) }}>
              <span aria-hidden="true">×</span>
              <span class="unseen">Remove {name}</span>
            </Link>
          </span>
        ))}
        {others.length > 0 && shown.length < MAX_RUNS && (
          <select
            aria-label="Add a run"
            value=""
            onChange={(event) => dashboard.go({ view: 'compare', runs: [...shown, event.currentTarget.value] })}
          >
            <option value="">Add a run …</option>
            {others.reverse().map((name) => (
              <option key={name} value={name}>
                {titleAmong(name, dashboard.comparable)}
              </option>
            ))}
          </select>
        )}
      </div>
      {missing.length > 0 && (
        <Banner id="missing">
          Not found {dashboard.api === null ? 'in the opened files' : 'at this gateway'}: {missing.join(', ')}.
        </Banner>
      )}
      {shown.length < 2 && <Suggestion shown={shown} />}
      <ComparisonOnceRead names={available} runs={runs} />
    </>
  );
}

/** Show the comparison only after all existing events of the runs have been processed. */
function ComparisonOnceRead({ names, runs }: Compared): JSX.Element {
  if (runs.length === 0) return <p class="lead">Choose up to {MAX_RUNS} runs to compare.</p>;
  const study = names.find((_, index) => runs[index]!.playback.view.has.study);
  if (study) return <Banner>{study} is a study, which has no scores to compare. Its own page has its report.</Banner>;
  if (runs.every(({ playback }) => playback.isRead)) return <Comparison names={names} runs={runs} />;
  return (
    <p class="lead" role="status">
      Loading the runs …
    </p>
  );
}

/** A link that fills the comparison up to two runs, with the latest ones that have trained a model. */
function Suggestion({ shown }: { shown: readonly string[] }): JSX.Element | null {
  const dashboard = useModel();
  // The gateway's list has the number of models of each run. For a run from a file, the events tell it.
  const listedCounts = new Map(dashboard.runList?.map((line) => [line.run, line.models]));
  const modelCountOf = (name: string): number =>
    listedCounts.get(name) ?? roundsDone(dashboard.run(name).playback.view);
  const others = dashboard.comparable.filter((name) => !shown.includes(name) && modelCountOf(name) > 0);
  const lacking = 2 - shown.length;
  const added = others.slice(-lacking);
  const runs = [...shown, ...added];
  if (runs.length < 2) return null;
  return (
    <p>
      <Link to={{ view: 'compare', runs }} class="button quiet">
        Compare {shown.length === 0 ? 'the last two runs:' : 'with'} {added.join(' and ')}
      </Link>
    </p>
  );
}

/** Show the curves of the runs, their results, the settings that differ, and for classifiers the results by class. */
function Comparison({ names, runs }: Compared): JSX.Element {
  const [axis, setAxis] = useState<XAxis>('round');
  const views = runs.map(({ playback }) => playback.view);
  const curves = (pointsOf: (view: RunView) => Curve['points']): Curve[] =>
    views.map((view, index) => ({
      name: titleAmong(names[index]!, names),
      colour: `run-${index}`,
      points: pointsOf(view),
    }));
  const [criterion, criterionMenu] = useCriterion(views);
  // The default criterion is the accuracy or R², depending on each run's task type (`kind`). It gives null here, and
  // `sharedName` and `sharedText` then find a name and a format that suit all runs.
  // Other criteria are the same for all task types, so any type will do for looking them up.
  const chosenMetric = criterion === DEFAULT_CRITERION ? null : metricBy(criterion, DEFAULT_KIND);
  const scores = curves((view) => modelCurve(view, axis, criterion));
  const loss = curves((view) => modelCurve(view, axis, 'loss'));
  // A run with visitors may have no held-out examples, and so no scores. Its visitors report how often the model was
  // right instead.
  const isScored = views.some(({ has }) => hasEvaluations(has));
  const reported = curves(reportedPoints);
  const time = curves(durationPoints);
  const kinds = views.map(({ kind }) => kind);
  return (
    <>
      <OtherData names={names} runs={runs} />
      <Card
        title="Curves"
        aside={
          <div class="tools">
            {criterionMenu}
            <AxisChoice axis={axis} onChoose={setAxis} />
          </div>
        }
      >
        <div class="charts">
          {isScored && (
            <LineChart
              title={`${capital(chosenMetric?.name ?? sharedName(views.map((view) => metricIn(view))))} by ${axis}`}
              xLabel={axis}
              format={chosenMetric?.text ?? sharedText(kinds)}
              curves={scores}
              span={metricBy(criterion, kinds[0]!).axisSpan}
              includes={views.flatMap((view) => rangeOfChance(view, criterion))}
            />
          )}
          {reported.some(({ points }) => points.length > 0) && (
            <LineChart
              title="Right on new examples, as visitors report"
              xLabel="round"
              format={(share) => percent(share)}
              curves={reported}
            />
          )}
          {isScored && criterion !== 'loss' && (
            <LineChart
              title={`Loss by ${axis}`}
              xLabel={axis}
              format={metricBy('loss', DEFAULT_KIND).text}
              curves={loss}
              includes={views.flatMap((view) => rangeOfChance(view, 'loss'))}
            />
          )}
          <LineChart title="Duration by round" xLabel="round" hasSeconds format={formatSeconds} curves={time} />
        </div>
      </Card>
      <div class="columns">
        <Results names={names} runs={runs} />
        <DifferingSettings names={names} runs={runs} />
      </div>
      {views.every(({ has }) => has.classes) && <ByClass names={names} runs={runs} measure={measureOf(criterion)} />}
    </>
  );
}

function durationPoints({ rounds }: RunView): Curve['points'] {
  return [...rounds.values()].flatMap((round) => {
    const seconds = roundSeconds(round);
    return seconds === null ? [] : [[round.round, seconds] as const];
  });
}

function DifferingSettings({ names, runs }: Compared): JSX.Element {
  const settings = differences(runs.map((run) => settingsOf(runStartOf(run))));
  // A run can start from a model of another compared run. Show that run and round in place of the model's digest.
  // The settings are display texts by now, so a model is recognised by its shortened digest.
  const modelNames = new Map<string, string>();
  for (const [index, { playback }] of runs.entries()) {
    for (const { round, model } of playback.view.rounds.values()) {
      if (model !== null) modelNames.set(shortDigest(model), `${names[index]}, ${roundName(round)}`);
    }
  }
  const textOf = (value: string): string => {
    if (value === '') return NONE;
    return modelNames.get(value) ?? value;
  };
  return (
    <Card title="Settings that differ" id="differences">
      {settings.length === 0 ? (
        <p class="lead">All settings are the same.</p>
      ) : (
        <ByRun
          label="Settings that differ"
          first="Setting"
          names={names}
          rows={settings.map(({ name, values }) => ({ name: labelOf(name), cells: values.map(textOf) }))}
        />
      )}
    </Card>
  );
}
