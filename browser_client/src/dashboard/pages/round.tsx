/** The page of one round, with what it has achieved and where its time went. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { areComparable } from '../../runs/best';
import { hasEvaluations, onlyGuesses } from '../../runs/contents';
import { isNamed, valueIn } from '../../runs/criterion';
import { formatSeconds } from '../../runs/durations';
import type { Playback } from '../../runs/playback';
import { heldOutCount } from '../../runs/result';
import { explainRound } from '../../runs/round_explanation';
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
import { measuresOwn, ownAccuracyByRound, roundsNeeded, type RunView } from '../../runs/run_view';
import { settingsOf } from '../../runs/settings_table';
import { secondsByStage, type Stage, STAGES } from '../../runs/timing';
import { useModel, useRunName } from '../context';
import { byteSize, quantity, toSignificant } from '../format';
import { errorText, furtherCriterion, measuredOn, metricIn, ownMetricIn, reportedCriteria } from '../metric';
import type { OpenRun } from '../model';
import { Change } from '../parts/change';
import { ClassMeasures } from '../parts/class_measures';
import { Card, Chip, ExternalText, Figure, Link } from '../parts/elements';
import { Heading, Notice } from '../parts/heading';
import { epsilonText, HelperSteps } from '../parts/privacy';
import { Sites } from '../parts/sites';
import { Table, useFirstRows } from '../parts/tables';
import { UserGrid } from '../parts/user_grid';
import { VisitorCounts, VisitorScore } from '../parts/visitors';
import { Waterfall } from '../parts/waterfall';
import { useCommands } from '../run/command';
import { CommandResponse } from '../run/command_response';
import { RoundProgress } from '../run/current_round';
import { SideBySideCard } from '../run/side_by_side';
import { RoundMarks, RoundUndo } from '../run/undo';
import { runStartOf } from '../run_objects';
import { learningRateText, thingsOf, userName } from '../run_texts';
import { useSections } from '../sections';
import { stateOf } from '../user_states';
import { wordingOf } from '../wording';

/** Number of rejected updates to show at first. */
const MAX_REJECTED = 50;

const PHASE_TEXTS: Readonly<Record<Exclude<Phase, 'open'>, string>> = {
  asked: 'requested',
  closed: 'combining updates',
  published: 'evaluating',
  evaluated: 'evaluated',
  failed: 'failed',
};

/** The legend's texts for those stages of a round's time whose own names say too little. */
const STAGE_NAMES: Partial<Record<Stage, string>> = { waiting: 'waiting for clients', updates: 'waiting and training' };

export function RoundPage({ run, number }: { run: OpenRun; number: number }): JSX.Element {
  const dashboard = useModel();
  const { view, version } = run.playback;
  const round = view.rounds.get(number) ?? newRoundView(number);
  const now = dashboard.timeOf(run.playback);
  const commands = useCommands(run);
  const drawnSections = useSections(4);
  const cost = view.cost.rounds.get(number);
  // The planned number of a fit's rounds is just an upper limit, so the notice does not name it.
  if (!view.has.interim_models && number > view.rounds_planned) {
    return <Notice title={`Round ${number}`}>This run has no such round.</Notice>;
  }
  // `rounds_planned` is 0 until the run's start has loaded. A run that has stopped early needs fewer rounds.
  if (view.rounds_planned > 0 && number > roundsNeeded(view)) {
    return <Notice title={`Round ${number}`}>This run has only {quantity(roundsNeeded(view), 'rounds')}.</Notice>;
  }
  const isUnscored = phaseOf(round) === 'published' && run.playback.latest('evaluation.failed', number) !== null;
  const hasScores = !isUnscored && !round.isDropped && hasEvaluations(view.has) && !view.has.side_by_side;
  // Only an asynchronous run has a `router`. Its round can expect updates (`users` counts them) from the tasks of
  // earlier rounds, without assigning any new ones.
  const awaitsEarlierTasks = round.users > 0 && round.planned_at !== null && view.router !== null;
  return (
    <>
      <Heading title={`Round ${number}`}>
        <PhaseChip view={view} round={round} isUnscored={isUnscored} />
        {/* With `shared_model`, web pages use the run's model. A round can then be withheld from them, or undone. */}
        {view.has.shared_model && <RoundMarks view={view} round={round} />}
        {view.has.shared_model && commands.isAllowed && <RoundUndo view={view} round={round} commands={commands} />}
        <Neighbours view={view} number={number} />
      </Heading>
      <CommandResponse commands={commands} />
      {view.has.side_by_side && <SideBySideCard run={run} round={number} />}
      <dl class="figures first-leads">
        {hasScores && <HeldOutScores view={view} round={round} />}
        <FurtherFigures run={run} round={round} hasScores={hasScores} />
      </dl>
      <div class="columns even">
        {drawnSections > 1 && <Explanation run={run} round={round} />}
        {drawnSections > 2 && (
          <Card title="Updates">
            <RoundProgress run={run} round={round} />
            <UserGrid run={run} round={round} />
            {round.learning_rate !== null && usesLearningRate(run) && (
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
      {drawnSections > 3 && (
        <>
          {/* Helpers are the parties that unmask the round's sum, if its updates are masked. */}
          {round.has.helpers.length > 0 && <HelperSteps view={view} round={round} />}
          <RejectedUpdates playback={run.playback} round={round} />
          {view.real_users.size > 0 && round.planned_at !== null && <Sites run={run} until={number} />}
          {/* The server has `labels` only for simulated users. */}
          <Card title={view.has.labels ? 'Users' : 'Timeline'} id="users">
            {round.tasks.size === 0 ? (
              <p class="lead">
                {awaitsEarlierTasks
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

/**
 * Return whether clients train with the round's learning rate. They do not if they send sums instead of taking gradient
 * steps. The users' own training code, which a `code_digest` identifies, may choose another rate.
 */
function usesLearningRate(run: OpenRun): boolean {
  return run.playback.view.has.training_steps && !settingsOf(runStartOf(run)).has('code_digest');
}

/** The phase of the round. `isUnscored` means that the evaluation of its model has failed. */
function PhaseChip({ view, round, isUnscored }: { view: RunView; round: RoundView; isUnscored: boolean }): JSX.Element {
  const phase = phaseOf(round);
  const isUnfinished = view.finished_at !== null && ['asked', 'open', 'closed'].includes(phase);
  if (isUnfinished) return <Chip kind="unfinished">unfinished</Chip>;
  const texts = { ...PHASE_TEXTS, open: wordingOf(view.has).openRound };
  if (awaitedHelpers(round).length > 0) texts.closed = 'waiting for helpers';
  if (round.isDropped) texts.failed = 'dropped';
  if (!hasEvaluations(view.has)) texts.published = 'completed';
  if (isUnscored) texts.published = 'no scores';
  return <Chip kind={phase}>{texts[phase]}</Chip>;
}

/** Links to the rounds before and after this one. */
function Neighbours({ view, number }: { view: RunView; number: number }): JSX.Element {
  const name = useRunName();
  const isNextPlanned = (view.rounds.get(number + 1)?.planned_at ?? null) !== null;
  return (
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
  );
}

/** The scores of the round's model, each with its change against the model that the round started from. */
function HeldOutScores({ view, round }: { view: RunView; round: RoundView }): JSX.Element[] {
  const previous = view.visitors?.went_back.get(round.round) ?? round.round - 1;
  const before = previous === 0 ? view.base : view.rounds.get(previous)?.score;
  const showsChange =
    view.has.interim_models && !onlyGuesses(view.has, previous) && areComparable(view, previous, round.round);
  const examples = `test ${thingsOf(view.kind)}`;
  const [main, ...others] = reportedCriteria(view);
  const criteria = [main, ...others.filter(isNamed)];
  const further = furtherCriterion(view, round.score ?? undefined);
  if (further !== null) criteria.unshift(further);
  return criteria.map((criterion) => {
    const metric = metricIn(view, criterion);
    return (
      <Change
        key={criterion}
        metric={metric}
        label={`${metric.name}${measuredOn(criterion, examples)} after this round`}
        value={valueIn(round.score, criterion, view.best_by)}
        examples={heldOutCount(view, round.round, criterion)}
        before={showsChange ? valueIn(before, criterion, view.best_by) : null}
      />
    );
  });
}

/** The other figures at the top of the page. "Own" examples are those that the users train on. */
function FurtherFigures(props: { run: OpenRun; round: RoundView; hasScores: boolean }): JSX.Element {
  const { run, round, hasScores } = props;
  const { view } = run.playback;
  const number = round.round;
  const metric = ownMetricIn(view);
  const things = thingsOf(view.kind);
  const ownAccuracy = ownAccuracyByRound(view);
  const startsFromGuess = onlyGuesses(view.has, number - 1);
  return (
    <>
      {ownAccuracy.has(number) && (
        <Change
          metric={metric}
          label={`${metric.name} on own ${things} after this round`}
          value={ownAccuracy.get(number)}
          examples={round.compared_examples}
          before={startsFromGuess ? null : ownAccuracy.get(number - 1)}
        />
      )}
      {measuresOwn(view) && !startsFromGuess && (
        <Figure value={round.mismatched_examples} label={`own ${things} misclassified before`} />
      )}
      {/* The model estimates a number instead of a class. */}
      {view.has.regression && hasScores && (
        <Figure value={errorText(round.score?.mean_absolute_error)} label="mean absolute error" />
      )}
      {/* If the server has no test set, show the accuracy that visitors report. Both are empty without visitors. */}
      {!view.has.held_out && <VisitorScore view={view} round={number} />}
      <VisitorCounts view={view} round={number} />
      {/* Masked updates report no counts (`user_figures`). Visitors, who take `places`, were counted just above. */}
      {view.has.user_figures && !view.has.places && !view.has.rounds_on_request && (
        <Figure value={round.trained_examples} label={wordingOf(view.has).processed(runStartOf(run))} />
      )}
      {view.has.rounds_on_request && round.head && <Figure value={round.head.answers} label="photos in the model" />}
      {/* Updates are clipped and spend a privacy budget only if they come from gradient steps, and are not sums. */}
      {view.has.masks && view.has.training_steps && (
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
    </>
  );
}

/** Explain the round's duration. For a failed round, `ended` is the reason. */
function Explanation({ run, round }: { run: OpenRun; round: RoundView }): JSX.Element {
  const { view, version } = run.playback;
  const others = (): readonly RoundView[] => [...view.rounds.values()].filter((other) => other !== round);
  const sentences = useMemo(() => explainRound(round, others()), [version, round.round]);
  const failure = round.isDropped ? 'was dropped' : 'failed';
  return (
    <Card title="Where the time went" id="story">
      <StageDurations round={round} />
      {sentences.map((sentence, index) => (
        <p key={index} class={index === 0 ? 'said' : 'lead'}>
          <ExternalText>{sentence}</ExternalText>
        </p>
      ))}
      {round.published_at === null && (
        <p class="lead">
          {round.failed ? `The round ${failure}: ${round.ended}` : 'This round has not produced a model yet.'}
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

/** Return the client whose update was rejected. The task itself names another one if that has done it since. */
function rejectedClient(playback: Playback, { user, client, refused_at }: TaskView): string {
  for (const { event, time } of playback.eventsOf(user)) {
    if (event?.type === 'fedbus.update.rejected' && time === refused_at) return event.data.client || client;
  }
  return client;
}

/** List the rejected updates with their reasons. */
function RejectedUpdates({ playback, round }: { playback: Playback; round: RoundView }): JSX.Element | null {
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
            <td>{rejectedClient(playback, task)}</td>
            <td>{isCounted(task) ? 'a later update was accepted' : stateOf(task)}</td>
          </tr>
        ))}
      </Table>
      {more}
    </Card>
  );
}
