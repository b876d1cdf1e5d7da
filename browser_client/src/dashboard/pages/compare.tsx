/** Compare runs: scores, cost and results by class, and the settings that differ. */
import { type ComponentChildren, Fragment, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { areComparable, bestRound, isIndependent, keptRounds, resultOf } from '../../runs/best';
import { leadingClasses, type MeasuredClass, measuredClasses } from '../../runs/class_measures';
import { hasEvaluations } from '../../runs/contents';
import { type ClassMeasure, measureOf, valueIn } from '../../runs/criterion';
import { modelCurve, type XAxis } from '../../runs/curves';
import { displayName, formatPoints } from '../../runs/details';
import { duration, formatSeconds } from '../../runs/durations';
import { privacyText } from '../../runs/privacy';
import { roundsDone, type RunView } from '../../runs/run_view';
import { differences, settingsOf, shortDigest } from '../../runs/settings_table';
import { roundSeconds, usualSeconds } from '../../runs/timing';
import { DEFAULT_KIND } from '../../schemas/generated/constants';
import { MEASURES } from '../../schemas/generated/measures';
import { CLASS_MEASURES, DEFAULT_CRITERION, FEW_CLASS_EXAMPLES } from '../../schemas/generated/results';
import { runStartOf, useDetails, useModel } from '../context';
import {
  byteSize,
  capital,
  changeText,
  counted,
  percent,
  quantity,
  roundName,
  roundsText,
  toDecimals,
} from '../format';
import { criteriaOf, metricBy, metricOf, sharedName, sharedText } from '../metric';
import { isMissing, type OpenRun, titleOf } from '../model';
import { AxisChoice, type Curve, LineChart, useCriterion } from '../parts/charts';
import { MAX_CLASSES } from '../parts/class_measures';
import { Banner, Card, Heading, Link, markedIn } from '../parts/elements';
import { Table, useFirstRows } from '../parts/tables';
import { labelOf } from '../setting_names';

/** Maximum number of runs in a comparison, because there are six curve colours that are easy to distinguish. */
export const MAX_RUNS = 6;

/** Return the title of a run. That of a recording says so if the gateway's run of the same name is among `names`. */
function titleAmong(name: string, names: readonly string[]): string {
  const title = titleOf(name);
  return title !== name && names.includes(title) ? `${title} (recording)` : title;
}

export function ComparePage({ names }: { names: readonly string[] }): JSX.Element {
  const model = useModel();
  const shown = names.slice(0, MAX_RUNS);
  const missing = shown.filter((name) => isMissing(model.run(name)));
  const available = shown.filter((name) => !missing.includes(name));
  const runs = available.map((name) => model.run(name));
  const others = model.comparable.filter((name) => !shown.includes(name));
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
            onChange={(event) => model.go({ view: 'compare', runs: [...shown, event.currentTarget.value] })}
          >
            <option value="">Add a run …</option>
            {others.reverse().map((name) => (
              <option key={name} value={name}>
                {titleAmong(name, model.comparable)}
              </option>
            ))}
          </select>
        )}
      </div>
      {missing.length > 0 && (
        <Banner id="missing">
          Not found {model.api === null ? 'in the opened files' : 'at this gateway'}: {missing.join(', ')}.
        </Banner>
      )}
      {shown.length < 2 && <Suggestion shown={shown} />}
      {runs.length === 0 ? (
        <p class="lead">Choose up to {MAX_RUNS} runs to compare.</p>
      ) : runs.every(({ playback }) => playback.isRead) ? (
        <Comparison names={available} runs={runs} />
      ) : (
        <p class="lead" role="status">
          Loading the runs …
        </p>
      )}
    </>
  );
}

/** A link that fills the comparison up to two runs, with the latest ones that have trained a model. */
function Suggestion({ shown }: { shown: readonly string[] }): JSX.Element | null {
  const model = useModel();
  const models = new Map(model.runList?.map((line) => [line.run, line.models]));
  const others = model.comparable.filter(
    (name) => !shown.includes(name) && (models.get(name) ?? roundsDone(model.run(name).playback.view)) > 0,
  );
  const added = others.slice(shown.length - 2);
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

interface Compared {
  /** The runs' names in dashboard URLs. A run from a file can have the same name in its events as another run. */
  readonly names: readonly string[];
  readonly runs: readonly OpenRun[];
}

function Comparison({ names, runs }: Compared): JSX.Element {
  const [axis, setAxis] = useState<XAxis>('round');
  const views = runs.map(({ playback }) => playback.view);
  const curves = (pointsOf: (view: RunView) => Curve['points']): Curve[] =>
    views.map((view, at) => ({ name: titleAmong(names[at]!, names), colour: `run-${at}`, points: pointsOf(view) }));
  const [criterion, choice] = useCriterion(views);
  const chosen = criterion === DEFAULT_CRITERION ? null : metricBy(criterion, DEFAULT_KIND);
  const scores = curves((view) => modelCurve(view, axis, criterion));
  const loss = curves((view) => modelCurve(view, axis, 'loss'));
  const isScored = views.some(({ has }) => hasEvaluations(has));
  const reported = curves(({ visitors }) => visitors?.pools.map((it) => [it.last, it.right / it.count]) ?? []);
  const time = curves(({ rounds }) =>
    [...rounds.values()].flatMap((round) => {
      const seconds = roundSeconds(round);
      return seconds === null ? [] : [[round.round, seconds] as const];
    }),
  );
  const kinds = views.map(({ kind }) => kind);
  const settings = differences(runs.map((run) => settingsOf(runStartOf(run))));
  // Name the base model of a run that continues another run in the comparison.
  const modelNames = new Map(
    views.flatMap((view, at) =>
      [...view.rounds.values()].flatMap(({ round, model }) =>
        model === null ? [] : [[shortDigest(model), `${names[at]}, ${roundName(round)}`] as const],
      ),
    ),
  );
  const textOf = (value: string): string => modelNames.get(value) ?? (value || '–');
  return (
    <>
      <Card
        title="Curves"
        aside={
          <div class="tools">
            {choice}
            <AxisChoice axis={axis} onChoose={setAxis} />
          </div>
        }
      >
        <div class="charts">
          {isScored && (
            <LineChart
              title={`${capital(chosen?.name ?? sharedName(kinds))} by ${axis}`}
              xLabel={axis}
              format={chosen?.text ?? sharedText(kinds)}
              curves={scores}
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
            <LineChart title={`Loss by ${axis}`} xLabel={axis} format={(value) => toDecimals(value, 2)} curves={loss} />
          )}
          <LineChart title="Duration by round" xLabel="round" hasSeconds format={formatSeconds} curves={time} />
        </div>
      </Card>
      <div class="columns">
        <Results names={names} runs={runs} />
        <Card title="Settings that differ" id="differences">
          {settings.length === 0 ? (
            <p class="lead">All settings are the same.</p>
          ) : (
            <ByRun
              label="Settings that differ"
              first="Setting"
              names={names}
              rows={settings.map(({ name, values }) => [labelOf(name), values.map(textOf)])}
            />
          )}
        </Card>
      </div>
      {views.every(({ has }) => has.classes) && <ByClass names={names} runs={runs} measure={measureOf(criterion)} />}
    </>
  );
}

/** A table with a column for each run. A row consists of its name and a cell for each run. */
function ByRun(props: {
  label: string;
  first: string;
  names: readonly string[];
  rows: readonly (readonly [string, readonly ComponentChildren[]])[];
}): JSX.Element {
  const head = [
    props.first,
    ...props.names.map((name, at) => ({ text: titleAmong(name, props.names), style: markedIn(`run-${at}`) })),
  ];
  return (
    <Table label={props.label} class="by-run" style={{ '--runs': props.names.length }} head={head}>
      {props.rows.map(([name, cells]) => (
        <tr key={name}>
          <th scope="row">
            {name.split(/(?<=[._])/).map((part, at) => (
              <Fragment key={at}>
                {part}
                <wbr />
              </Fragment>
            ))}
          </th>
          {cells.map((cell, at) => (
            <td key={at}>{cell}</td>
          ))}
        </tr>
      ))}
    </Table>
  );
}

const emphasised = (text: string): ComponentChildren => (text === '–' ? text : <b class="main-result">{text}</b>);

function Results({ names, runs }: Compared): JSX.Element {
  const views = runs.map(({ playback }) => playback.view);
  const models = views.map(keptRounds);
  const name = sharedName(views.map(({ kind }) => kind));
  /** Return the result of a run's base model (0) or latest model (-1). */
  const valueOf = (at: number, model: 0 | -1, criterion: string): number | null => {
    const scored = models[at]!.at(model);
    return valueIn(scored && resultOf(views[at]!, scored), criterion, views[at]!.best_by);
  };
  const latest = (criterion: string): string[] =>
    views.map(({ kind }, at) => metricBy(criterion, kind).text(valueOf(at, -1, criterion)));
  const isHalf = views.map((view, at) => models[at]!.some((scored) => isIndependent(view, scored)));
  const isByAccuracy = views.every(({ best_by }) => best_by === DEFAULT_CRITERION);
  const rows: readonly (readonly [string, readonly ComponentChildren[]])[] = [
    ['status', views.map(({ status }) => status)],
    ...(isHalf.includes(true)
      ? [
          [
            'measured on',
            isHalf.map((half) => (half ? 'half of the held-out examples' : 'all held-out examples')),
          ] as const,
        ]
      : []),
    [`latest ${name}`, latest(DEFAULT_CRITERION).map(emphasised)],
    [
      `${name === 'score' ? 'change' : metricOf(views[0]!.kind).unitOfChange} vs. base model`,
      views.map(({ kind, has }, at) => {
        if (has.fit) return '–';
        const [base, last] = [valueOf(at, 0, DEFAULT_CRITERION), valueOf(at, -1, DEFAULT_CRITERION)];
        return base === null || last === null || !areComparable(views[at]!, 0, models[at]!.at(-1)!.round)
          ? '–'
          : metricOf(kind).change(last - base);
      }),
    ],
    ...[...(views.some(({ best_by }) => best_by === 'loss') ? ['loss'] : []), ...criteriaOf(views)]
      .filter((criterion) => criterion !== DEFAULT_CRITERION)
      .map((criterion) => [`latest ${metricBy(criterion, DEFAULT_KIND).name}`, latest(criterion)] as const),
    [isByAccuracy ? `best ${name}` : 'best model', views.map((view) => bestText(view, !isByAccuracy))],
    ...(views.some(({ protection }) => protection !== null) ? [['privacy', views.map(privacyText)] as const] : []),
    ['rounds completed', views.map(roundsText)],
    [
      'users',
      views.map(({ users, visitors }) => (visitors ? quantity(visitors.totals.size, 'visitors') : counted(users))),
    ],
    ['uploaded', views.map(({ cost }) => byteSize(cost.total.bytes_up))],
    ['downloaded', views.map(({ cost }) => byteSize(cost.total.bytes_down))],
    [
      'median round duration',
      views.map((view) => {
        const usual = usualSeconds(view.rounds.values());
        return usual === null ? '–' : formatSeconds(usual);
      }),
    ],
    [
      'total duration',
      views.map((view) =>
        view.started_at === null ? '–' : duration((Date.parse(view.last_at!) - Date.parse(view.started_at)) / 1000),
      ),
    ],
  ];
  return (
    <Card title="Results" id="results">
      <ByRun
        label="Results"
        first="Result"
        names={names}
        rows={rows
          .filter(([, cells]) => !views[0]!.visitors || cells.some((cell) => cell !== '–'))
          .map(([name, cells]) => [capital(name), cells])}
      />
    </Card>
  );
}

/** Return the value of `best_by` for the run's best model, and its round. */
function bestText(view: RunView, isNamed: boolean): string {
  const best = bestRound(view);
  if (best === null) return '–';
  const metric = metricBy(view.best_by, view.kind);
  const value = metric.text(valueIn(resultOf(view, best), view.best_by, view.best_by));
  return `${isNamed ? `${metric.name} ` : ''}${value}, ${view.has.fit ? 'last model' : roundName(best.round)}`;
}

/** One measure of each class on all held-out examples, rare classes first. A class's accuracy is its recall. */
function ByClass({ names, runs, measure }: Compared & { measure: ClassMeasure | null }): JSX.Element | null {
  // Preact needs the same number of hooks in each rendering, whatever the number of runs.
  const loaded = Array.from({ length: MAX_RUNS }, (_, at) => useDetails(runs[at] ?? runs[0]!)).slice(0, runs.length);
  // While loading, the value can be that of a run that was removed from the comparison.
  const measured = (model: 'base' | 'updated'): (readonly MeasuredClass[])[] =>
    loaded.map(({ value, isLoading }) => (value === null || isLoading ? [] : measuredClasses(value, model)));
  const [base, latest] = [measured('base'), measured('updated')];
  const leading = latest.flatMap((classes, at) => leadingClasses(classes, runs[at]!.playback.view));
  const classes = [...new Set([...leading, ...latest.flat()].map(({ name }) => name))];
  const [shown, more] = useFirstRows(classes, MAX_CLASSES, 'classes');
  if (classes.length === 0) return null;
  const title = `${measure === null ? 'Accuracy' : capital(CLASS_MEASURES[measure])} by class`;
  const plain = measure !== null && MEASURES[measure].unit === 'plain' && metricBy(measure, DEFAULT_KIND);
  const cell = (name: string, at: number): ComponentChildren => {
    const [before, after] = [base, latest].map(
      (model) => model[at]!.find((each) => each.name === name)?.[measure ?? 'recall'] ?? null,
    ) as [number | null, number | null];
    if (before === null || after === null) return '–';
    const { examples } = latest[at]!.find((each) => each.name === name)!;
    if (measure === null && examples < FEW_CLASS_EXAMPLES) return changeText(before, after, examples);
    const gained = after - before;
    return (
      <>
        {plain ? plain.text(after) : percent(after)}{' '}
        <small data-tone={gained > 0 ? 'gain' : gained < 0 ? 'loss' : undefined}>
          {plain ? plain.change(gained) : formatPoints(100 * gained)}
        </small>
      </>
    );
  };
  return (
    <Card title={title} id="by-class">
      <ByRun
        label={title}
        first="Class"
        names={names}
        rows={shown.map((name) => [displayName(name), runs.map((_, at) => cell(name, at))])}
      />
      {more}
    </Card>
  );
}
