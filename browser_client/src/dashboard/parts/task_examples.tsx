/** The card with the examples that the server gave to one task. It marks those that the client trained on. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { hasUserPredictions, onlyGuesses } from '../../runs/contents';
import { type Entry, fullData } from '../../runs/entry';
import { parseJson } from '../../schemas/checks';
import { FROM_IMAGES, TOKENIZER } from '../../schemas/generated/constants';
import type { UpdateSubmitted } from '../../schemas/generated/events';
import type { Manifest } from '../../schemas/generated/manifest';
import { Task, TaskSpec } from '../../schemas/generated/protocol';
import { augment } from '../../training/augment';
import { crc32 } from '../../training/crc32';
import { type Exhibit, taskTypeOf } from '../../training/kind';
import { selectExamples } from '../../training/selection';
import { sliceImages } from '../../training/shards';
import { useModel, useRunName } from '../context';
import { useLoaded } from '../loading';
import { type OpenRun, titleOf } from '../model';
import { useManifest } from '../run_objects';
import { Card } from './elements';
import { classNameOf, Gallery } from './gallery';
import { ImageCanvas } from './image_canvas';

interface LoadedTask {
  readonly task: Task;
  readonly spec: TaskSpec;
  readonly exhibit: Exhibit;
}

/** `assignment` is the task's event. `update` has the client's predictions, and is null while they are unknown. */
export function TaskExamples(props: { run: OpenRun; assignment: Entry; update: UpdateSubmitted | null }): JSX.Element {
  const { run, assignment, update } = props;
  const { has } = run.playback.view;
  const dashboard = useModel();
  const name = useRunName();
  const { value: manifest, problem: manifestProblem } = useManifest(run);
  const { value: loaded, problem } = useLoaded(manifest && assignment.id, () => load(run, assignment, manifest!));
  // This is the index of the example whose augmented copies are shown.
  const [expanded, setExpanded] = useState<number | null>(null);
  if (loaded === null)
    return (
      <NoExamples
        run={name}
        isForbidden={run.feed !== null && dashboard.mayNot('examples')}
        isFromFile={run.feed === null}
        hasLabelList={has.labeller && has.images}
        problem={manifestProblem || problem}
      />
    );
  const { task, spec, exhibit } = loaded;
  const predictions = update?.metrics.predictions ?? [];
  // The update does not list the trained examples, so repeat the client's selection.
  const trained = new Set(update === null ? [] : selectExamples(predictions, task.labels, spec.select));
  const classes = manifest!.model.classes;
  const isMasked = !has.user_figures;
  const isPredicted = hasUserPredictions(has) && !onlyGuesses(has, task.round - 1);
  // Only a task without a batch size augments: each of its steps takes one image with its copies.
  const hasCopies = spec.batch_size === null && exhibit.type === 'images' && spec.augmentations > 0;
  return (
    <Card title="Examples" id="examples">
      <p class="lead">
        {isPredicted && "Each example shows its label, and below it the model's prediction. "}
        {isMasked && 'These examples are on the server, so secure aggregation does not protect them. '}
        Clients train on {spec.select === 'all' ? 'all labelled examples' : 'the misclassified examples'}
        {hasCopies && ` and on ${spec.augmentations} augmented copies of each`}
        {hasCopies && !isMasked && `. Select “trained ×${1 + spec.augmentations}” to see them`}.
      </p>
      <Gallery
        run={name}
        user={task.user}
        exhibit={exhibit}
        tokenizer={manifest!.files[TOKENIZER] ?? null}
        classes={classes}
        labels={task.labels}
        predictions={isPredicted ? predictions : null}
        hasClasses={has.classes}
      >
        {(index) =>
          trained.has(index) &&
          (hasCopies ? (
            <button
              type="button"
              class="mini"
              aria-expanded={expanded === index}
              onClick={() => setExpanded(expanded === index ? null : index)}
            >
              trained ×{1 + spec.augmentations}
            </button>
          ) : (
            <small>trained</small>
          ))
        }
      </Gallery>
      {expanded !== null && hasCopies && exhibit.type === 'images' && (
        <Copies
          loaded={loaded}
          exhibit={exhibit}
          index={expanded}
          label={classNameOf(classes, task.labels[expanded] ?? 0, 'images')}
        />
      )}
    </Card>
  );
}

/**
 * Recompute and show the augmented copies that the client trained on. They follow from the task's seed. The special
 * seed `FROM_IMAGES` stands for the image's checksum, which gives the same copies in every task.
 */
function Copies(props: {
  loaded: LoadedTask;
  exhibit: Extract<Exhibit, { pictures: unknown }>;
  index: number;
  label: string;
}): JSX.Element {
  const { loaded, exhibit, index, label } = props;
  const { task, spec } = loaded;
  // Keep the result, because augmenting a large image takes longer than the time between two drawings of the page.
  const batch = useMemo(() => {
    const image = sliceImages(exhibit.pictures, index, index + 1);
    const { augmentations: copies, augmentation: settings } = spec;
    // The copies depend on both the seed and the image's index, so an image with its own seed is passed alone, at 0.
    return task.seed === FROM_IMAGES
      ? augment(image, 0, copies, crc32(image.data), settings)
      : augment(exhibit.pictures, index, copies, task.seed, settings);
  }, [loaded, index]);
  return (
    <div class="copies" id="copies">
      <h3>One training step: the original and its copies, all labelled “{label}”</h3>
      <ol class="gallery">
        {Array.from({ length: batch.count }, (_, copy) => (
          <li key={copy} class="example">
            <ImageCanvas images={batch} index={copy} label={copy === 0 ? 'the original' : `copy ${copy}`} />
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
  hasLabelList: boolean;
  problem: string;
}): JSX.Element => (
  <Card title="Examples">
    <p class="lead">
      {props.isForbidden && "This token does not allow viewing users' data."}
      {props.isFromFile && props.hasLabelList && (
        <>
          This recording does not contain the users' photos. To see them with their labels, run{' '}
          <code>fedbus data labels review</code> with the run's list in the folder <code>labels</code>.
        </>
      )}
      {props.isFromFile && !props.hasLabelList && (
        <>
          This recording does not contain the users' examples. While the run's broker has them, you can include them
          with <code>fedbus record {titleOf(props.run)} --include all -o FILE.jsonl.gz</code>.
        </>
      )}
      {!props.isForbidden &&
        !props.isFromFile &&
        (props.problem === '' ? 'Loading the examples …' : `The examples failed to load: ${props.problem}`)}
    </p>
  </Card>
);

/** Load the settings and the examples of a task. Returns null if a recording does not contain them. */
async function load(run: OpenRun, assignment: Entry, manifest: Manifest): Promise<LoadedTask | null> {
  const task = fullData(assignment, Task);
  const [spec, shard] = await Promise.all([run.object(task.spec), task.shard && run.object(task.shard)]);
  if (spec === null || shard === null) return null;
  const parsed = parseJson(spec, TaskSpec, 'spec');
  const makeTaskType = taskTypeOf(parsed);
  const taskType = makeTaskType(manifest.model);
  return { task, spec: parsed, exhibit: taskType.decode(shard).exhibit };
}
