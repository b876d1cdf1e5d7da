/** One round: how long each stage took and why, the timeline of each user, and rejected updates. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { areComparable } from '../../runs/best';
import { hasEvaluations, hasUserPredictions } from '../../runs/contents';
import { isNamed, valueIn } from '../../runs/criterion';
import { formatSeconds } from '../../runs/durations';
import {
  awaitedHelpers,
  isCounted,
  newRoundView,
  type Phase,
  phaseOf,
  rejectedTasks,
  type RoundView,
  type TaskView,
} from '../../runs/round_view';
import { measuresOwn, ownAccuracyByRound, roundsNeeded } from '../../runs/run_view';
import { processedLabel, settingsOf } from '../../runs/settings_table';
import { computationStart, explainRound, secondsBetween, secondsByStage, type Stage, STAGES } from '../../runs/timing';
import { runStartOf, useModel, useRunName, useSections } from '../context';
import { ageOf, byteSize, learningRateText, quantity, stateOf, toSignificant, userName, workerOf } from '../format';
import { errorText, furtherCriterion, measuredOn, metricBy, metricOf, reportedCriteria, thingsOf } from '../metric';
import type { OpenRun } from '../model';
import { Change } from '../parts/change';
import { ClassMeasures } from '../parts/class_measures';
import { Card, Chip, ExternalText, Figure, Heading, Link, markedIn, Notice } from '../parts/elements';
import { epsilonText, HelperSteps } from '../parts/privacy';
import { Sites } from '../parts/sites';
import { LongList, Table, useFirstRows } from '../parts/tables';
import { UserGrid } from '../parts/user_grid';
import { VisitorCounts, VisitorScore } from '../parts/visitors';
import type { Route } from '../route';
import { useCommands } from '../run/command';
import { RoundProgress } from '../run/current_round';
import { Answer, RoundMarks, RoundUndo } from '../run/undo';

/** Number of rejected updates to show at first. */
const MAX_REJECTED = 50;

const PHASE_TEXTS: Readonly<Record<Phase, string>> = {
  asked: 'requested',
  open: 'training',
  closed: 'combining updates',
  published: 'evaluating',
  evaluated: 'evaluated',
  failed: 'failed',
};

const STAGE_NAMES: Partial<Record<Stage, string>> = { waiting: 'waiting for clients', updates: 'waiting and training' };

export function RoundPage({ run, number }: { run: OpenRun; number: number }): JSX.Element {
  const model = useModel();
  const name = useRunName();
  const { view, version } = run.playback;
  const round = view.rounds.get(number) ?? newRoundView(number);
  const now = model.timeOf(run.playback);
  const phase = phaseOf(round);
  const isUnfinished = view.finished_at !== null && ['asked', 'open', 'closed'].includes(phase);
  const commands = useCommands(run);
  const sections = useSections(4);
  const isNextPlanned = (view.rounds.get(number + 1)?.planned_at ?? null) !== null;
  const origin = view.visitors?.went_back.get(number);
  const previous = origin ?? number - 1;
  const before = previous === 0 ? view.base : (view.rounds.get(previous)?.score ?? null);
  const metric = metricOf(view.kind);
  const things = thingsOf(view.kind);
  const own = ownAccuracyByRound(view);
  const further = furtherCriterion(view, round.score ?? undefined);
  const [main, ...others] = reportedCriteria(view);
  const isUnscored = phase === 'published' && run.playback.latest('evaluation.failed', number) !== null;
  const lacksScores = isUnscored || round.isDropped || !hasEvaluations(view.has);
  const cost = view.cost.rounds.get(number);
  if (view.has.fit && number > view.rounds_planned) {
    return <Notice title={`Round ${number}`}>This run has no such round.</Notice>;
  }
  if (view.rounds_planned > 0 && number > roundsNeeded(view)) {
    return <Notice title={`Round ${number}`}>This run has only {quantity(roundsNeeded(view), 'rounds')}.</Notice>;
  }
  const texts = {
    ...PHASE_TEXTS,
    ...(view.has.visitors && { open: 'waiting for visitors' }),
    ...(round.isDropped && { failed: 'dropped' }),
    ...(lacksScores && { published: isUnscored ? 'no scores' : 'completed' }),
  };
  const phaseText = awaitedHelpers(round).length > 0 ? 'waiting for helpers' : texts[phase];
  return (
    <>
      <Heading title={`Round ${number}`}>
        <Chip kind={isUnfinished ? 'unfinished' : phase}>{isUnfinished ? 'unfinished' : phaseText}</Chip>
        {view.has.visitors && <RoundMarks view={view} round={round} />}
        {view.has.visitors && commands.isAllowed && <RoundUndo view={view} round={round} commands={commands} />}
        <span class="actions run-menu">
          {number > 1 && (
            <Link to={{ view: 'round', run: name, round: number - 1 }}>
              <span aria-hidden="true">‹ </span>Round {number - 1}
            </Link>
          )}
          {number < view.rounds_planned && (view.finished_at === null || isNextPlanned) && (
            <Link to={{ view: 'round', run: name, round: number + 1 }}>
              Round {number + 1}
              <span aria-hidden="true"> ›</span>
            </Link>
          )}
        </span>
      </Heading>
      <Answer commands={commands} />
      <dl class="figures first-leads">
        {(lacksScores ? [] : [...(further === null ? [] : [further]), main, ...others.filter(isNamed)]).map(
          (criterion) => (
            <Change
              key={criterion}
              metric={metricBy(criterion, view.kind)}
              label={`${metricBy(criterion, view.kind).name}${measuredOn(criterion, `held-out ${things}`)} after this round`}
              value={valueIn(round.score, criterion, view.best_by)}
              before={
                !view.has.fit && areComparable(view, number - 1, number)
                  ? valueIn(before, criterion, view.best_by)
                  : null
              }
            />
          ),
        )}
        {own.has(number) && (
          <Change
            metric={metric}
            label={`${metric.name} on own ${things} after this round`}
            value={own.get(number)}
            before={own.get(number - 1)}
          />
        )}
        {measuresOwn(view) && <Figure value={round.mismatched_images} label={`own ${things} misclassified before`} />}
        {view.has.quantity && !lacksScores && (
          <Figure value={errorText(round.score?.mean_absolute_error)} label="mean absolute error" />
        )}
        {!view.has.held_out && <VisitorScore view={view} round={number} />}
        <VisitorCounts view={view} round={number} />
        {view.has.user_figures && !view.visitors && (
          <Figure value={round.trained_images} label={processedLabel(runStartOf(run))} />
        )}
        {view.has.budget && !view.has.sums && (
          <>
            <Figure
              value={round.privacy === null ? '–' : epsilonText(round.privacy.epsilon)}
              label={`privacy spent (ε) after this round${view.simulated === null ? '' : ' (simulated)'}`}
            />
            <Figure
              value={round.clip_norm === null ? '–' : toSignificant(round.clip_norm)}
              label="size limit of an update (clip norm)"
            />
          </>
        )}
      </dl>
      <div class="columns even">
        {sections > 1 && <Explanation run={run} round={round} />}
        {sections > 2 && (
          <Card title="Updates">
            <RoundProgress run={run} round={round} />
            <UserGrid run={run} round={round} />
            {round.learning_rate !== null && !view.has.sums && !settingsOf(runStartOf(run)).has('code_digest') && (
              <p class="lead">{learningRateText(round.learning_rate)}</p>
            )}
            {cost !== undefined && (
              <p class="lead" id="cost">
                Traffic: {byteSize(cost.bytes_up)} up, {byteSize(cost.bytes_down)} down, and{' '}
                {formatSeconds(cost.seconds)} from the plan to the model.
              </p>
            )}
          </Card>
        )}
      </div>
      {sections > 3 && (
        <>
          {round.has.helpers.length > 0 && <HelperSteps view={view} round={round} />}
          <RejectedUpdates round={round} />
          {view.real_users.size > 0 && round.planned_at !== null && <Sites run={run} until={number} />}
          <Card title={view.has.labels ? 'Users' : 'Timeline'} id="users">
            {round.tasks.size === 0 ? (
              <p class="lead">
                {round.users > 0 && round.planned_at !== null && view.router !== null
                  ? 'No update of an earlier task has arrived yet.'
                  : 'No tasks have been assigned yet.'}
              </p>
            ) : (
              <Waterfall round={round} version={version} now={now} />
            )}
          </Card>
          {view.has.classes && round.score !== null && (
            <Card title="Measures by class" id="classes">
              <ClassMeasures run={run} round={number} />
            </Card>
          )}
        </>
      )}
    </>
  );
}

function Explanation({ run, round }: { run: OpenRun; round: RoundView }): JSX.Element {
  const { view, version } = run.playback;
  const others = (): readonly RoundView[] => [...view.rounds.values()].filter((other) => other !== round);
  const sentences = useMemo(() => explainRound(round, others()), [version, round.round]);
  return (
    <Card title="Where the time went" id="story">
      <StageDurations round={round} />
      {sentences.map((sentence, at) => (
        <p key={at} class={at === 0 ? 'said' : 'lead'}>
          <ExternalText>{sentence}</ExternalText>
        </p>
      ))}
      {round.published_at === null && (
        <p class="lead">
          {round.failed
            ? `The round ${round.isDropped ? 'was dropped' : 'failed'}: ${round.ended}`
            : 'This round has not produced a model yet.'}
        </p>
      )}
    </Card>
  );
}

function StageDurations({ round }: { round: RoundView }): JSX.Element | null {
  const seconds = secondsByStage(round);
  const finished = STAGES.flatMap((name) => (seconds[name] === null ? [] : [[name, seconds[name]] as const]));
  const total = finished.reduce((sum, [, stageSeconds]) => sum + stageSeconds, 0);
  if (total === 0) return null;
  return (
    <div>
      <div class="parts" aria-hidden="true">
        {finished.map(([name, stageSeconds]) => (
          <i key={name} data-part={name} style={{ width: `${(100 * stageSeconds) / total}%` }} />
        ))}
      </div>
      <ul class="key">
        {finished.map(([name, stageSeconds]) => (
          <li key={name} data-part={name}>
            {STAGE_NAMES[name] ?? name} {formatSeconds(stageSeconds)}
          </li>
        ))}
      </ul>
    </div>
  );
}

/** List the rejected updates with their reasons. */
function RejectedUpdates({ round }: { round: RoundView }): JSX.Element | null {
  const run = useRunName();
  const rejected = rejectedTasks(round);
  const [shown, more] = useFirstRows(rejected, MAX_REJECTED, 'rejected updates');
  if (rejected.length === 0) return null;
  return (
    <Card title="Rejected updates" id="refused" aside={<span class="soft">{rejected.length}</span>}>
      <Table class="refused" head={['User', 'Reason', 'Client', 'Outcome']}>
        {shown.map((task) => (
          <tr key={task.user}>
            <th scope="row">
              <Link to={{ view: 'user', run, round: round.round, user: task.user }}>{userName(task.user)}</Link>
            </th>
            <td>
              <ExternalText>{task.reason}</ExternalText> <code>{task.code}</code>
            </td>
            <td>{task.client}</td>
            <td>{isCounted(task) ? 'a later update was accepted' : stateOf(task)}</td>
          </tr>
        ))}
      </Table>
      {more}
    </Card>
  );
}

/** Height of a user's timeline, in pixels. */
const ROW_HEIGHT = 28;

/** The sort key of each order, largest first. */
const ORDERS = {
  // Tasks without an update come first while the round is open, and last after it has ended.
  'latest update first': ({ submitted_at, user }: TaskView, { sequences, ended_at }: RoundView) =>
    submitted_at === null ? (ended_at === null ? Infinity : -1) : (sequences.get(user) ?? 0),
  'order of assignment': () => 0,
  'longest computation first': (task: TaskView) => task.predict_s + task.train_s,
  'rejected first': ({ code }: TaskView) => Number(code !== null),
} as const;
type Order = keyof typeof ORDERS;

function sorted(round: RoundView, order: Order): readonly TaskView[] {
  const keyed = [...round.tasks.values()].map((task) => [ORDERS[order](task, round), task] as const);
  // Two infinite keys differ by NaN. Treat them as equal.
  return keyed.sort(([a], [b]) => b - a || 0).map(([, task]) => task);
}

/**
 * A timeline for each user of a round: waiting for a client, predicting, training. Slow tasks are easy to spot.
 *
 * Clients report how long they predicted and trained only with the update. Until it arrives, the whole task is drawn as
 * waiting, even while a client works on it. Afterwards, both times are counted back from the arrival of the update.
 * `version` must change whenever the round changes.
 */
function Waterfall({ round, version, now }: { round: RoundView; version: number; now: number }): JSX.Element {
  const run = useRunName();
  const [order, setOrder] = useState<Order>('latest update first');
  const from = Date.parse(round.planned_at ?? round.started_at ?? '');
  const to = round.ended_at === null ? Math.max(now, from + 1_000) : Date.parse(round.ended_at);
  const tasks = useMemo(() => sorted(round, order), [round.round, version, order]);
  return (
    <>
      <div class="tools">
        <label>
          Sort by{' '}
          <select value={order} onChange={(event) => setOrder(event.currentTarget.value as Order)}>
            {Object.keys(ORDERS)
              .filter((name) => name !== 'longest computation first' || round.has.user_figures)
              .map((name) => (
                <option key={name}>{name}</option>
              ))}
          </select>
        </label>
        <ul class="key" aria-hidden="true">
          <li data-part="waited">
            {round.has.user_figures ? `waiting for ${workerOf(round.has)}` : 'from the task to its update'}
          </li>
          {hasUserPredictions(round.has) && <li data-part="predicted">predicting</li>}
          {round.has.user_figures && <li data-part="trained">training</li>}
          {round.refused + round.rejections > 0 && <li data-part="refused">rejected</li>}
        </ul>
      </div>
      <LongList
        label="Users of the round"
        count={tasks.length}
        rowHeight={ROW_HEIGHT}
        row={(at) => (
          <Timeline
            task={tasks[at]!}
            from={from}
            to={to}
            round={round}
            link={{ view: 'user', run, round: round.round, user: tasks[at]!.user }}
          />
        )}
      />
    </>
  );
}

function Timeline(props: { task: TaskView; from: number; to: number; round: RoundView; link: Route }): JSX.Element {
  const { task, from, to, round, link } = props;
  const hasTimes = round.has.user_figures;
  const position = (time: number): number => 100 * Math.max(0, Math.min(1, (time - from) / (to - from))) || 0;
  const assigned = Date.parse(task.assigned_at ?? '') || from;
  const submitted = task.submitted_at === null ? null : Date.parse(task.submitted_at);
  const began = computationStart(task);
  const rejected = submitted === null && task.refused_at !== null ? Date.parse(task.refused_at) : null;
  const trainingStart = submitted === null ? to : submitted - 1000 * task.train_s;
  const part = (name: string, start: number, end: number): JSX.Element => (
    <i
      data-part={name}
      style={{ left: `${position(start)}%`, width: `${Math.max(0, position(end) - position(start))}%` }}
    />
  );
  const seconds = secondsBetween(task.assigned_at, task.submitted_at ?? task.refused_at);
  const state = stateOf(task, round);
  const by = [ageOf(task), task.client].filter((text) => text !== '' && text !== task.user).join(', ');
  return (
    <Link to={link} class="fall">
      <b>{userName(task.user)}</b>
      <span
        class="dot"
        style={markedIn(`user-${state}`)}
        title={task.code === null ? state : `${state}: ${task.code}`}
      />
      <span class="track">
        {rejected === null
          ? part('waited', assigned, began ?? to)
          : part(state === 'excused' ? 'waited' : 'refused', assigned, rejected)}
        {hasTimes && submitted !== null && part('predicted', began!, Math.max(began!, trainingStart))}
        {hasTimes && submitted !== null && part('trained', Math.max(began!, trainingStart), submitted)}
      </span>
      <span class="seconds">{seconds === null || state === 'excused' ? state : formatSeconds(seconds)}</span>
      <span class="by" title={by}>
        {by}
      </span>
    </Link>
  );
}
