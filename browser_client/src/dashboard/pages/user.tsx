/** One user's task in one round: its examples, the model's predictions, and the training on them. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { hasUserPredictions } from '../../runs/contents';
import { lossCurve } from '../../runs/curves';
import { formatSeconds } from '../../runs/durations';
import { type Entry, fullData, idsOf } from '../../runs/entry';
import { isCounted, type RoundView, type TaskView } from '../../runs/round_view';
import { measuresOwn, type RunView } from '../../runs/run_view';
import { processedLabel } from '../../runs/settings_table';
import { median, secondsBetween, secondsWaited } from '../../runs/timing';
import { parseJson } from '../../schemas/checks';
import { FROM_IMAGES, TOKENIZER } from '../../schemas/generated/constants';
import { BLANK_METRICS, UpdateSubmitted } from '../../schemas/generated/events';
import type { Manifest } from '../../schemas/generated/manifest';
import { Task, TaskSpec } from '../../schemas/generated/protocol';
import { augment } from '../../training/augment';
import { type Exhibit, taskTypeOf } from '../../training/kind';
import { crc32 } from '../../training/kinds/image_classification';
import { sliceImages } from '../../training/safetensors';
import { selectExamples } from '../../training/selection';
import { runStartOf, useLoaded, useManifest, useModel, useRunName, useSections } from '../context';
import {
  ageOf,
  byteSize,
  counted,
  STATE_MEANINGS,
  stateOf,
  toDecimals,
  toSignificant,
  userName,
  workerOf,
} from '../format';
import { type OpenRun, titleOf } from '../model';
import { LineChart } from '../parts/charts';
import { Banner, Card, Chip, ExternalText, Figure, Heading, Link, Notice } from '../parts/elements';
import { classNameOf, Gallery, ImageCanvas } from '../parts/gallery';
import { Sites } from '../parts/sites';
import { AuditLink } from './audit';
import { EventList } from './events';

/** Smallest number of losses that a chart shows. */
const MIN_POINTS = 3;

export function UserPage(props: { run: OpenRun; round: number; user: string }): JSX.Element {
  const { run, round: roundNumber, user } = props;
  const { view } = run.playback;
  const name = useRunName();
  const round = view.rounds.get(roundNumber);
  const task = round?.tasks.get(user);
  const sections = useSections(3);
  if (round === undefined || task === undefined) {
    return (
      <Notice title={userName(user)}>
        {view.started_at === null ? 'Loading the run …' : `${user} has no task in round ${roundNumber}.`}
      </Notice>
    );
  }
  const assignedIn = roundNumber - task.staleness;
  const assignment = run.playback.latest('task.assigned', assignedIn, user);
  const submission = run.playback.latest('update.submitted', assignedIn, user);
  const update = submission && fullData(submission, UpdateSubmitted);
  const state = stateOf(task, round);
  const { has } = view;
  const later = task.submitted_at === null ? laterRound(view, roundNumber, user) : undefined;
  return (
    <>
      <Heading title={userName(user)}>
        <Chip kind={state}>{state}</Chip>
        {view.attackers.has(user) && <Chip kind="attack">hostile</Chip>}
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
      {state === 'free' ? null : has.user_figures ? (
        <Metrics run={run} task={task} update={update} />
      ) : (
        <Masked task={task} update={update} />
      )}
      {isCounted(task) && has.labels && update?.metrics.own_examples !== true && (
        <AuditLink run={run} round={roundNumber} user={user} />
      )}
      {!has.labels ? (
        !has.visitors && <Sites run={run} until={roundNumber} only={user} />
      ) : update?.metrics.own_examples === true ? (
        <Card title="Examples">
          <p class="lead">
            The client reported no predictions. It trained on its own examples, which stayed in its browser, or with its
            own function.
          </p>
        </Card>
      ) : (
        assignment !== null &&
        !has.fit && (
          <Examples key={assignment.id} run={run} assignment={assignment} update={has.user_figures ? update : null} />
        )
      )}
      {sections > 1 && (
        <div class="columns">
          {update !== null && has.user_figures && has.labels && !has.sums && <Training update={update} />}
          {task.norm !== null && !has.sums && <Norm task={task} round={round} />}
        </div>
      )}
      {sections > 2 && (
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

/** Return the events about a user's task in a round, and about all of their examples. */
function eventsOf({ playback }: OpenRun, number: number, user: string): readonly Entry[] {
  return playback.eventsOf(user).filter((entry) => [undefined, number].includes(idsOf(entry).round));
}

function Metrics(props: { run: OpenRun; task: TaskView; update: UpdateSubmitted | null }): JSX.Element {
  const { run, task, update } = props;
  const waited = secondsWaited(task);
  const isSubmitted = task.submitted_at !== null;
  const own = update?.metrics.own_examples === true;
  return (
    <dl class="figures">
      {measuresOwn(run.playback.view) && (
        <Figure
          value={isSubmitted && !own ? `${task.mismatched_images} of ${task.images}` : '–'}
          label="misclassified examples"
        />
      )}
      {run.playback.view.visitors && update && (
        <Figure value={update.metrics.examples} label="examples, as the visitor reports" />
      )}
      <Figure value={isSubmitted ? counted(task.trained_images) : '–'} label={processedLabel(runStartOf(run))} />
      <Figure
        value={waited === null ? '–' : formatSeconds(waited)}
        label={`waiting time for ${workerOf(run.playback.view.has)}`}
      />
      <Figure value={isSubmitted ? formatSeconds(task.predict_s + task.train_s) : '–'} label="computation time" />
      <Figure value={update === null ? '–' : byteSize(update.update.size)} label="size of the uploaded update" />
    </dl>
  );
}

/** The figures of a task in a protected run. */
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

/** A task with its loaded objects. */
interface LoadedTask {
  readonly task: Task;
  readonly spec: TaskSpec;
  readonly exhibit: Exhibit;
}

function Examples(props: { run: OpenRun; assignment: Entry; update: UpdateSubmitted | null }): JSX.Element {
  const { run, assignment, update } = props;
  const model = useModel();
  const name = useRunName();
  const { value: manifest, problem: manifestProblem } = useManifest(run);
  const { value: loaded, problem } = useLoaded(manifest && assignment.id, () => load(run, assignment, manifest!));
  const [chosen, setChosen] = useState<number | null>(null);
  if (loaded === null)
    return (
      <NoExamples
        run={name}
        isForbidden={run.feed !== null && model.me !== null && !model.hasRole('train')}
        isFromFile={run.feed === null}
        problem={manifestProblem || problem}
      />
    );
  const { task, spec, exhibit } = loaded;
  const predictions = update?.metrics.predictions ?? [];
  const trained = new Set(update === null ? [] : selectExamples(predictions, task.labels, spec.select));
  const classes = manifest!.model.classes;
  const { has } = run.playback.view;
  const isPredicted = hasUserPredictions(has);
  const hasCopies = spec.batch_size === null && exhibit.type === 'images' && spec.augmentations > 0;
  return (
    <Card title="Examples" id="examples">
      <p class="lead">
        {isPredicted && "Each example shows its label, and below it the model's prediction. "}
        {!has.user_figures && 'These examples are on the server, so no mask protects them. '}
        Clients train on {spec.select === 'all' ? 'all labelled examples' : 'the misclassified examples'}
        {hasCopies && ` and on ${spec.augmentations} augmented copies of each`}
        {hasCopies && has.user_figures && `. Select “trained ×${1 + spec.augmentations}” to see them`}.
      </p>
      <Gallery
        run={name}
        exhibit={exhibit}
        tokenizer={manifest!.files[TOKENIZER] ?? null}
        classes={classes}
        labels={task.labels}
        predictions={isPredicted ? predictions : null}
        hasClasses={has.classes}
      >
        {(at) =>
          trained.has(at) &&
          (hasCopies ? (
            <button
              type="button"
              class="mini"
              aria-expanded={chosen === at}
              onClick={() => setChosen(chosen === at ? null : at)}
            >
              trained ×{1 + spec.augmentations}
            </button>
          ) : (
            <small>trained</small>
          ))
        }
      </Gallery>
      {chosen !== null && hasCopies && exhibit.type === 'images' && (
        <Copies
          loaded={loaded}
          exhibit={exhibit}
          index={chosen}
          label={classNameOf(classes, task.labels[chosen] ?? 0, 'images')}
        />
      )}
    </Card>
  );
}

/** Show the augmented copies that the client trained on. They follow from the task's seed, or from the image. */
function Copies(props: {
  loaded: LoadedTask;
  exhibit: Extract<Exhibit, { pictures: unknown }>;
  index: number;
  label: string;
}): JSX.Element {
  const { loaded, exhibit, index, label } = props;
  const { task, spec } = loaded;
  // For large images, this takes longer than the time between two drawings.
  const batch = useMemo(() => {
    const image = sliceImages(exhibit.pictures, index, index + 1);
    return task.seed === FROM_IMAGES
      ? augment(image, 0, spec.augmentations, crc32(image.data), spec.augmentation)
      : augment(exhibit.pictures, index, spec.augmentations, task.seed, spec.augmentation);
  }, [loaded, index]);
  return (
    <div class="copies" id="copies">
      <h3>One training step: the original and its copies, all labelled “{label}”</h3>
      <ol class="gallery">
        {Array.from({ length: batch.count }, (_, at) => (
          <li key={at} class="example">
            <ImageCanvas images={batch} index={at} label={at === 0 ? 'the original' : `copy ${at}`} />
          </li>
        ))}
      </ol>
    </div>
  );
}

const NoExamples = (props: {
  run: string;
  isForbidden: boolean;
  isFromFile: boolean;
  problem: string;
}): JSX.Element => (
  <Card title="Examples">
    <p class="lead">
      {props.isForbidden && "This token does not allow viewing users' data."}
      {props.isFromFile && (
        <>
          This recording does not contain the users' examples. To include them, record the run with{' '}
          <code>fedbus record {titleOf(props.run)} --include all -o FILE.jsonl.gz</code>.
        </>
      )}
      {!props.isForbidden &&
        !props.isFromFile &&
        (props.problem === '' ? 'Loading the examples …' : `The examples failed to load: ${props.problem}`)}
    </p>
  </Card>
);

async function load(run: OpenRun, assignment: Entry, manifest: Manifest): Promise<LoadedTask | null> {
  const task = fullData(assignment, Task);
  const [spec, shard] = await Promise.all([run.object(task.spec), task.shard && run.object(task.shard)]);
  if (spec === null || shard === null) return null;
  const parsed = parseJson(spec, TaskSpec, 'spec');
  return { task, spec: parsed, exhibit: taskTypeOf(parsed)(manifest.model).decode(shard).exhibit };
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
  const shown = norms.length > 300 ? norms.filter((_, at) => at % Math.ceil(norms.length / 300) === 0) : norms;
  const position = (value: number): string => `${largest === 0 ? 0 : (100 * value) / largest}%`;
  return (
    <Card title="Size of the weight change">
      <p class="lead">
        The update has an L2 norm of <b>{toSignificant(norm)}</b>. The median of this round is {toSignificant(middle)}
        {middle > 0 && `, so this is ${(norm / middle).toFixed(2)} times the median`}.
      </p>
      <div class="strip" aria-hidden="true">
        {shown.map((other, at) => (
          <i key={at} style={{ left: position(other) }} />
        ))}
        <i class="own" style={{ left: position(norm) }} />
      </div>
    </Card>
  );
}
