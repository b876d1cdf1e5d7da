/** Draws the tasks of a round as bars on a shared time axis. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { hasUserPredictions } from '../../runs/contents';
import { formatSeconds } from '../../runs/durations';
import type { RoundView, TaskView } from '../../runs/round_view';
import { computationStart, secondsBetween } from '../../runs/timing';
import { useRunName } from '../context';
import type { Route } from '../route';
import { userName } from '../run_texts';
import { ageOf, stateOf } from '../user_states';
import { wordingOf } from '../wording';
import { Link, markedIn } from './elements';
import { LongList } from './long_list';

/** Height of a user's timeline, in pixels. */
const ROW_HEIGHT = 28;
/** The shortest axis of an open round, so that one which has just begun has a width. */
const SHORTEST_AXIS_MS = 1_000;

/**
 * Return a key that is larger the later a task's update arrived: the update's position in the event stream. Tasks
 * without an update sort first while the round is open, and last after it has ended.
 */
function lateness(task: TaskView, round: RoundView): number {
  if (task.submitted_at !== null) return round.sequences.get(task.user) ?? 0;
  return round.ended_at === null ? Infinity : -1;
}

/** The sort key of each order, largest first. The names are the menu's texts, and `Waterfall` hides one by its name. */
const ORDERS = {
  'latest update first': lateness,
  'order of assignment': () => 0,
  'longest computation first': (task: TaskView) => task.predict_s + task.train_s,
  'rejected first': ({ code }: TaskView) => (code === null ? 0 : 1),
} as const;
type Order = keyof typeof ORDERS;

function sorted(round: RoundView, order: Order): readonly TaskView[] {
  const keyed = [...round.tasks.values()].map((task) => ({ task, key: ORDERS[order](task, round) }));
  // Two infinite keys differ by NaN. Treat them as equal.
  keyed.sort((a, b) => b.key - a.key || 0);
  return keyed.map(({ task }) => task);
}

/**
 * A timeline for each user of a round: waiting for a client, predicting, training. Slow tasks are easy to spot.
 *
 * Clients report how long they predicted and trained only with the update. Until it arrives, the whole task is drawn as
 * waiting, even while a client works on it. Afterwards, both times are counted back from the arrival of the update.
 * Masked updates report no such times (`has.user_figures` is false), so their bars have only one part.
 */
export function Waterfall({ round, version, now }: { round: RoundView; version: number; now: number }): JSX.Element {
  const run = useRunName();
  const [order, setOrder] = useState<Order>('latest update first');
  const from = Date.parse(round.planned_at ?? round.started_at ?? '');
  const to = round.ended_at === null ? Math.max(now, from + SHORTEST_AXIS_MS) : Date.parse(round.ended_at);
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
            {round.has.user_figures ? `waiting for ${wordingOf(round.has).worker}` : 'from the task to its update'}
          </li>
          {hasUserPredictions(round.has) && <li data-part="predicted">predicting</li>}
          {round.has.user_figures && <li data-part="trained">training</li>}
          {/* `refused` counts stored updates that were not used, and `rejections` the events `update.rejected`. */}
          {round.refused + round.rejections > 0 && <li data-part="refused">rejected</li>}
        </ul>
      </div>
      <LongList
        label="Users of the round"
        count={tasks.length}
        rowHeight={ROW_HEIGHT}
        row={(index) => (
          <Timeline
            task={tasks[index]!}
            from={from}
            to={to}
            round={round}
            link={{ view: 'user', run, round: round.round, user: tasks[index]!.user }}
          />
        )}
      />
    </>
  );
}

/** The bar of one task. `from` and `to` are the ends of the axis, in milliseconds since the epoch. */
function Timeline(props: { task: TaskView; from: number; to: number; round: RoundView; link: Route }): JSX.Element {
  const { task, from, to, round, link } = props;
  const hasTimes = round.has.user_figures;
  /** Return where a time lies on the axis, in percent. An unknown time is at its start. */
  const position = (time: number): number => {
    const share = (time - from) / (to - from);
    return Number.isNaN(share) ? 0 : 100 * Math.max(0, Math.min(1, share));
  };
  const assigned = Date.parse(task.assigned_at ?? '') || from;
  const submitted = task.submitted_at === null ? null : Date.parse(task.submitted_at);
  const computingStart = computationStart(task);
  // A rejection ends the bar, unless the task also has an update.
  const rejected = submitted === null && task.refused_at !== null ? Date.parse(task.refused_at) : null;
  const trainingStart = submitted === null ? to : submitted - 1000 * task.train_s;
  /** Draw a segment of the bar. The style sheet colours it by its name, as in the legend. */
  const part = (name: string, start: number, end: number): JSX.Element => (
    <i
      data-part={name}
      style={{ left: `${position(start)}%`, width: `${Math.max(0, position(end) - position(start))}%` }}
    />
  );
  const seconds = secondsBetween(task.assigned_at, task.submitted_at ?? task.refused_at);
  // An excuse is stored as a rejection, but drawn as waiting.
  const state = stateOf(task, round);
  // The last column has the age of an update from an earlier round, and the client unless it is named like the user.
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
          ? part('waited', assigned, computingStart ?? to)
          : part(state === 'excused' ? 'waited' : 'refused', assigned, rejected)}
        {hasTimes && submitted !== null && part('predicted', computingStart!, Math.max(computingStart!, trainingStart))}
        {hasTimes && submitted !== null && part('trained', Math.max(computingStart!, trainingStart), submitted)}
      </span>
      <span class="seconds">{seconds === null || state === 'excused' ? state : formatSeconds(seconds)}</span>
      <span class="by" title={by}>
        {by}
      </span>
    </Link>
  );
}
