/**
 * A timeline for each user of a round: waiting for a client, predicting, training. Slow tasks are easy to spot.
 *
 * Clients report how long they predicted and trained only with the update. Until it arrives, the whole task is drawn as
 * waiting, even while a client works on it. Afterwards, both times are counted back from the arrival of the update.
 */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { formatSeconds } from '../../runs/durations';
import { computationStart, secondsBetween } from '../../runs/round_explanation';
import type { RoundView, TaskView } from '../../runs/round_view';
import { ageOf, stateOf } from '../format';
import type { Route } from '../route';
import { LongList } from './long_list';
import { Link } from './small';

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

/** Render the timelines of a round. `version` must change whenever the round changes. */
export function Waterfall({
  run,
  round,
  version,
  now,
}: {
  run: string;
  round: RoundView;
  version: number;
  now: number;
}): JSX.Element {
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
            {Object.keys(ORDERS).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <ul class="key" aria-hidden="true">
          <li data-part="waited">waiting for a client</li>
          <li data-part="predicted">predicting</li>
          <li data-part="trained">training</li>
          {round.refused + round.rejections > 0 && <li data-part="refused">rejected</li>}
        </ul>
      </div>
      <LongList
        label="Users of the round"
        count={tasks.length}
        rowHeight={ROW_HEIGHT}
        row={(at) => (
          <Row
            task={tasks[at]!}
            from={from}
            to={to}
            link={{ view: 'user', run, round: round.round, user: tasks[at]!.user }}
          />
        )}
      />
    </>
  );
}

function Row({ task, from, to, link }: { task: TaskView; from: number; to: number; link: Route }): JSX.Element {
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
  const state = stateOf(task);
  const by = [ageOf(task), task.client].filter((text) => text !== '').join(', ');
  return (
    <Link to={link} class="fall">
      <b>{task.user}</b>
      <span class="dot" data-state={state} title={task.code === null ? state : `${state}: ${task.code}`} />
      <span class="track">
        {rejected === null ? part('waited', assigned, began ?? to) : part('refused', assigned, rejected)}
        {submitted !== null && part('predicted', began!, Math.max(began!, trainingStart))}
        {submitted !== null && part('trained', Math.max(began!, trainingStart), submitted)}
      </span>
      <span class="seconds">{seconds === null ? state : formatSeconds(seconds)}</span>
      <span class="by" title={by}>
        {by}
      </span>
    </Link>
  );
}
