/** The page of one user's task in one round, from its examples to its update. */
import type { JSX } from 'preact';
import { onlyGuesses } from '../../runs/contents';
import { lossCurve } from '../../runs/curves';
import { formatSeconds } from '../../runs/durations';
import { type Entry, fullData, idsOf } from '../../runs/entry';
import { isCounted, type RoundView, type TaskView } from '../../runs/round_view';
import { measuresOwn, type RunView } from '../../runs/run_view';
import { median } from '../../runs/statistics';
import { secondsBetween, secondsWaited } from '../../runs/timing';
import { BLANK_METRICS, UpdateSubmitted } from '../../schemas/generated/events';
import { useRunName } from '../context';
import { byteSize, counted, toDecimals, toSignificant } from '../format';
import type { OpenRun } from '../model';
import { LineChart } from '../parts/charts';
import { Banner, Card, Chip, ExternalText, Figure, Link } from '../parts/elements';
import { EventList } from '../parts/event_rows';
import { Heading, Notice } from '../parts/heading';
import { Sites } from '../parts/sites';
import { TaskExamples } from '../parts/task_examples';
import { runStartOf } from '../run_objects';
import { userName } from '../run_texts';
import { useSections } from '../sections';
import { ageOf, STATE_MEANINGS, stateOf } from '../user_states';
import { wordingOf } from '../wording';
import { AuditLink } from './audit';

/** Smallest number of losses that a chart shows. */
const MIN_POINTS = 3;
/** The most marks of other updates on the strip of norms. More would only overlap. */
const MAX_MARKS = 300;

export function UserPage(props: { run: OpenRun; round: number; user: string }): JSX.Element {
  const { run, round: roundNumber, user } = props;
  const { view } = run.playback;
  const name = useRunName();
  const round = view.rounds.get(roundNumber);
  const task = round?.tasks.get(user);
  const drawnSections = useSections(3);
  if (round === undefined || task === undefined) {
    return (
      <Notice title={userName(user)}>
        {view.started_at === null ? 'Loading the run …' : `${user} has no task in round ${roundNumber}.`}
      </Notice>
    );
  }
  // In an asynchronous run, an update can count `staleness` rounds after that of its task.
  const assignedIn = roundNumber - task.staleness;
  const assignment = run.playback.latest('task.assigned', assignedIn, user);
  const submission = run.playback.latest('update.submitted', assignedIn, user);
  const update = submission && fullData(submission, UpdateSubmitted);
  // A `free` place has no figures. An `excused` site has a `task.code`, although no update was rejected.
  const state = stateOf(task, round);
  const { has } = view;
  const later = task.submitted_at === null ? laterRound(view, roundNumber, user) : undefined;
  // The server has the labels only of simulated users. Even then, a client may have trained on its own examples.
  const usedOwnExamples = update?.metrics.own_examples === true;
  const usedServerExamples = has.labels && !usedOwnExamples;
  const hasLosses = has.user_figures && has.labels && has.training_steps;
  const Figures = has.user_figures ? Metrics : Masked;
  return (
    <>
      <Heading title={userName(user)}>
        <Chip kind={state}>{state}</Chip>
        {view.attackers.has(user) && <Chip kind="attack">Byzantine</Chip>}
        <span class="soft">
          {STATE_MEANINGS[state]}
          {task.client !== '' && !view.real_users.has(user) && (
            <>
              {' · '}
              <ExternalText>{task.client}</ExternalText>
            </>
          )}
        </span>
      </Heading>
      {task.code !== null && state !== 'excused' && (
        <Banner id="why">
          <b>An update was rejected:</b> <ExternalText>{task.reason}</ExternalText> <code>{task.code}</code>
        </Banner>
      )}
      {task.staleness > 0 && (
        <p class="lead" id="late">
          The task is from <Link to={{ view: 'round', run: name, round: assignedIn }}>round {assignedIn}</Link>, so its
          update is {ageOf(task)}.
        </p>
      )}
      {later !== undefined && (
        <p class="lead" id="later">
          The update came after this round had closed. It counts in{' '}
          <Link to={{ view: 'user', run: name, round: later.round, user }}>round {later.round}</Link>.
        </p>
      )}
      {state !== 'free' && <Figures run={run} task={task} update={update} />}
      {isCounted(task) && usedServerExamples && <AuditLink run={run} round={roundNumber} user={user} />}
      {view.real_users.size > 0 && <Sites run={run} until={roundNumber} only={user} />}
      {has.labels && usedOwnExamples && (
        <Card title="Examples">
          <p class="lead">
            The client reported no predictions. It trained on its own examples, which stayed in its browser, or with its
            own function.
          </p>
        </Card>
      )}
      {usedServerExamples && assignment !== null && !has.coefficients && (
        <TaskExamples key={assignment.id} run={run} assignment={assignment} update={has.user_figures ? update : null} />
      )}
      {drawnSections > 1 && (
        <div class="columns">
          {update !== null && hasLosses && <Training update={update} />}
          {task.norm !== null && has.training_steps && <Norm task={task} round={round} />}
        </div>
      )}
      {drawnSections > 2 && (
        <details class="card" id="user-events">
          <summary>
            <h2>Events</h2>
          </summary>
          <EventList entries={eventsOf(run, assignedIn, user)} />
        </details>
      )}
    </>
  );
}

/** Return the round whose model has the late update of this task, in an asynchronous run. */
function laterRound({ rounds }: RunView, number: number, user: string): RoundView | undefined {
  return [...rounds.values()].find(
    ({ round, tasks }) => round > number && tasks.get(user)?.staleness === round - number,
  );
}

/** Return a user's events of this round, and those that belong to no round, such as the labelling of the examples. */
function eventsOf({ playback }: OpenRun, number: number, user: string): readonly Entry[] {
  return playback.eventsOf(user).filter((entry) => [undefined, number].includes(idsOf(entry).round));
}

/** The figures that a client has reported with its update. */
function Metrics(props: { run: OpenRun; task: TaskView; update: UpdateSubmitted | null }): JSX.Element {
  const { run, task, update } = props;
  const { has } = run.playback.view;
  const wording = wordingOf(has);
  const waited = secondsWaited(task);
  const isSubmitted = task.submitted_at !== null;
  const usedOwnExamples = update?.metrics.own_examples === true;
  const isOfGuess = update !== null && onlyGuesses(has, update.round - 1);
  const countsMistakes = measuresOwn(run.playback.view) && !isOfGuess;
  return (
    <dl class="figures">
      {countsMistakes && (
        <Figure
          value={isSubmitted && !usedOwnExamples ? `${task.mismatched_examples} of ${task.examples}` : '–'}
          label="misclassified examples"
        />
      )}
      {has.places && update && <Figure value={update.metrics.examples} label="examples, as the visitor reports" />}
      <Figure value={isSubmitted ? counted(task.trained_examples) : '–'} label={wording.processed(runStartOf(run))} />
      <Figure value={waited === null ? '–' : formatSeconds(waited)} label={`waiting time for ${wording.worker}`} />
      <Figure value={isSubmitted ? formatSeconds(task.predict_s + task.train_s) : '–'} label="computation time" />
      <Figure value={update === null ? '–' : byteSize(update.update.size)} label="size of the uploaded update" />
    </dl>
  );
}

/** The figures of a task whose update is masked. */
function Masked({ task, update }: { task: TaskView; update: UpdateSubmitted | null }): JSX.Element {
  const seconds = secondsBetween(task.assigned_at, task.submitted_at);
  return (
    <>
      <p class="lead" id="masked">
        {BLANK_METRICS}
      </p>
      <dl class="figures">
        <Figure value={seconds === null ? '–' : formatSeconds(seconds)} label="time from the task to its update" />
        <Figure value={update === null ? '–' : byteSize(update.update.size)} label="size of the masked update" />
      </dl>
    </>
  );
}

function Training({ update }: { update: UpdateSubmitted }): JSX.Element | null {
  const { losses, loss_first, loss_last } = update.metrics;
  const { unit, points } = lossCurve(losses, loss_first, loss_last);
  if (points.length > 0 && points.length < MIN_POINTS) return null;
  return (
    <Card title="Training loss">
      {points.length === 0 ? (
        <p class="lead">
          The client reported no losses. If every prediction was correct, there was nothing to train on.
        </p>
      ) : (
        <LineChart
          title={`Loss by ${unit}`}
          xLabel={unit}
          format={(value) => toDecimals(value, 2)}
          curves={[{ name: 'loss', colour: 'second', points }]}
        />
      )}
    </Card>
  );
}

/** Compare the update's norm with the rest of the round. A much larger one can dominate the new model. */
function Norm({ task, round }: { task: TaskView; round: RoundView }): JSX.Element {
  const norms = [...round.tasks.values()].filter(isCounted).flatMap(({ norm }) => norm ?? []);
  const norm = task.norm!;
  const middle = median(norms) ?? norm;
  const largest = Math.max(norm, ...norms);
  const stride = Math.ceil(norms.length / MAX_MARKS);
  const shown = norms.filter((_, index) => index % stride === 0);
  const position = (value: number): string => `${largest === 0 ? 0 : (100 * value) / largest}%`;
  return (
    <Card title="Size of the weight change">
      <p class="lead">
        The update has an L2 norm of <b>{toSignificant(norm)}</b>. The median of this round is {toSignificant(middle)}
        {middle > 0 && `, so this is ${(norm / middle).toFixed(2)} times the median`}.
      </p>
      <div class="strip" aria-hidden="true">
        {shown.map((other, index) => (
          <i key={index} style={{ left: position(other) }} />
        ))}
        <i class="own" style={{ left: position(norm) }} />
      </div>
    </Card>
  );
}
