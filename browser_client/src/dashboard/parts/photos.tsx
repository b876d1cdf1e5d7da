/**
 * The card "Before and after training", which shows on some photos what a run has changed. The gateway chooses the
 * photos, or a report names files beside it.
 *
 * A `Photo` has three class indices: its `label`, the base model's prediction (`before`), and that of the trained model
 * (`after`).
 */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { taughtModel } from '../../runs/agreement';
import { displayName } from '../../runs/details';
import { measuresOwn, roundsDone } from '../../runs/run_view';
import { fromBase64 } from '../../schemas/bytes';
import { type Correction, type Photo, Photos } from '../../schemas/generated/photos';
import { useModel, useRunName } from '../context';
import { asSentence, counted, quantity } from '../format';
import { useLoaded } from '../loading';
import { inCommands, type OpenRun } from '../model';
import { useManifest } from '../run_objects';
import { Card, ExternalText, Link } from './elements';
import { WrongLabel } from './gallery';

/** Photos of each group that are shown at first. */
const SHOWN_FIRST = 3;
/** Least milliseconds between two requests during a run. Rounds can be too short to look at their photos. */
const REFRESH_MS = 10_000;
/** Users predict their photos with the model that a round starts from, so a trained model is first used in round 2. */
const FEWEST_ROUNDS = 2;
const WITH_TRUE_LABELS = {
  outcomes: { corrected: 'now right', wrong: 'still wrong', lost: 'lost', right: 'still right' },
  alone: { right: 'right', wrong: 'wrong' },
  lost: 'right before, now wrong',
  both: (count: string) => `of which both get ${count} right`,
};
/** A labeller makes mistakes too, so a prediction that differs from its label need not be wrong. */
const WITH_LABELLER: typeof WITH_TRUE_LABELS = {
  outcomes: { corrected: 'now agree', wrong: 'still differ', lost: 'now differ', right: 'still agree' },
  alone: { right: 'agree with the labeller', wrong: 'differ' },
  lost: 'agreed before',
  both: (count) => `on ${count} of which both agree with the labeller`,
};

/** Return true for a run of images whose clients or evaluator report the predicted class of each one. */
export const hasPhotos = ({ playback: { view } }: OpenRun): boolean =>
  view.has.images && (measuresOwn(view) || (view.has.user_figures && taughtModel(view) !== null));

/** Show the photos of a report or of the gateway, or the reason why they are missing. */
export function RunPhotos({ run }: { run: OpenRun }): JSX.Element | null {
  const dashboard = useModel();
  const { view } = run.playback;
  const done = roundsDone(view);
  const isOver = view.finished_at !== null;
  // There is nothing to compare before round 2 has ended. A run that ends earlier asks anyway.
  const isDue = isOver || done >= FEWEST_ROUNDS;
  // `useLoaded` requests the photos again whenever `key` changes. To limit the requests, the key follows the number of
  // completed rounds only every `REFRESH_MS`. The previous photos stay on the screen while the next ones load.
  // Until `FEWEST_ROUNDS`, the key follows at once, so that the first photos are not delayed.
  const lastRefresh = useRef({ done: 0, time: 0 });
  const isOutdated =
    lastRefresh.current.done < FEWEST_ROUNDS || dashboard.now() - lastRefresh.current.time > REFRESH_MS;
  if (isOutdated) lastRefresh.current = { done, time: dashboard.now() };
  const mayAsk = run.feed !== null && dashboard.may('photos') && isDue;
  const key = isOver ? 'over' : String(lastRefresh.current.done);
  const keepsPrevious = true;
  const { value, problem } = useLoaded(
    mayAsk ? key : null,
    () => dashboard.api!.compute(`runs/${view.run}/photos`, Photos),
    keepsPrevious,
  );
  // `run.photos` are those of an HTML report. `missing` says why there are none, and is otherwise empty.
  const photos = run.photos ?? value;
  if (photos?.missing === '') return <Comparison run={run} photos={photos} />;
  if (mayAsk && photos === null && problem === '') return <div class="card photos-loading" aria-hidden="true" />;
  // Explain the missing photos only once they can be expected.
  if (done === 0 || !isDue) return null;
  return (
    <p class="lead aside-note" id="no-photos">
      No photos are shown.{' '}
      {photos === null && run.feed === null ? (
        <>
          <code>fedbus report {inCommands(run)} --photos</code> writes a report with photos and their predictions.
        </>
      ) : (
        asSentence(photos?.missing ?? (problem || "this token does not allow viewing users' data"))
      )}
    </p>
  );
}

/** The photos that the trained model now gets right, still gets wrong, or no longer gets right. */
function Comparison({ run, photos }: { run: OpenRun; photos: Photos }): JSX.Element {
  const { round, total, is_held_out, wrong_labels, groups, correction } = photos;
  const { view } = run.playback;
  const [isOpen, setOpen] = useState(false);
  const hasTrueClasses = is_held_out && view.has.true_classes;
  const words = view.has.labeller && !hasTrueClasses ? WITH_LABELLER : WITH_TRUE_LABELS;
  const showsBase = !view.has.untrained_base;
  const outcomes = showsBase ? words.outcomes : { ...words.outcomes, ...words.alone };
  const which = is_held_out ? quantity(total, 'test photos') : `${counted(total)} of the users' training photos`;
  const classes = useManifest(run).value?.model.classes;
  const nameOf = (index: number): string => displayName(classes?.[index] ?? `class ${index}`);
  // The groups leave out the photos that both models get right. Each has its full count, but only a sample of photos.
  const right = total - groups.reduce((sum, { count }) => sum + count, 0);
  const prediction = (modelName: string, index: number, { label }: Photo): JSX.Element => (
    <span data-tone={index === label ? 'gain' : 'loss'}>
      <small>{modelName}:</small> <ExternalText>{nameOf(index)}</ExternalText>
    </span>
  );
  const tools = (
    <div class="tools">
      {groups.some((group) => group.photos.length > SHOWN_FIRST) && (
        <button type="button" class="mini" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
          {isOpen ? 'Fewer photos' : 'More photos'}
        </button>
      )}
    </div>
  );
  return (
    <Card title={showsBase ? 'Before and after training' : 'After training'} id="photos" aside={tools}>
      <p class="lead">
        {showsBase
          ? `The base model and the model of round ${round} on ${which}, ${words.both(counted(right))}.`
          : `The model of round ${round} on ${which}.`}{' '}
        Each group shows a random sample, with the {hasTrueClasses || wrong_labels > 0 ? 'true class' : 'label'} in
        bold.
        {wrong_labels > 0 &&
          ` The run gave ${counted(wrong_labels)} of the photos a wrong label on purpose; their true class counts here.`}
        {!is_held_out &&
          round === roundsDone(view) - 1 &&
          ` Round ${round + 1} is not shown, because users try a model only in the round after it.`}
      </p>
      {run.photos && (
        <p class="lead">This file contains no photos. They appear only while the folder report-photos is beside it.</p>
      )}
      <div class="outcomes">
        {groups.map(({ outcome, count, photos: sample }) => (
          <div key={outcome} data-outcome={outcome}>
            <h3>
              <b>{counted(count)}</b> {outcomes[outcome]}
              {outcome === 'lost' && <small> ({words.lost})</small>}
            </h3>
            {count === 0 && <p class="lead">No such photos.</p>}
            <ol class="gallery">
              {(isOpen ? sample : sample.slice(0, SHOWN_FIRST)).map((photo, index) => (
                <li key={index}>
                  <Picture image={photo.image} label={is_held_out ? 'a test photo' : `a photo of ${photo.user}`} />
                  <b>
                    <ExternalText>{nameOf(photo.label)}</ExternalText>
                  </b>
                  {photo.wrong_label !== null && <WrongLabel name={nameOf(photo.wrong_label)} />}
                  {showsBase && prediction('base', photo.before, photo)}
                  {prediction(`round ${round}`, photo.after, photo)}
                </li>
              ))}
            </ol>
          </div>
        ))}
      </div>
      {correction !== null && <Step {...correction} nameOf={nameOf} />}
    </Card>
  );
}

/**
 * One training step: a photo that the base model got wrong, and its augmented copies. `images` contains the original
 * and the first copies, and `copies` is the number of all copies. With `is_thinned`, the run lets a vision transformer
 * skip some patches of each copy.
 */
function Step({
  photo,
  copies,
  is_thinned,
  images,
  nameOf,
}: Correction & { nameOf: (index: number) => string }): JSX.Element {
  const { user, label, wrong_label, before } = photo;
  return (
    <div class="correction">
      <div>
        <h3>One correction, chosen at random</h3>
        <p class="lead">
          The base model said “<ExternalText>{nameOf(before)}</ExternalText>”, but the label is “
          <ExternalText>{nameOf(wrong_label ?? label)}</ExternalText>”
          {wrong_label !== null && (
            <>
              , which is wrong on purpose: the true class is “<ExternalText>{nameOf(label)}</ExternalText>”
            </>
          )}
          . So <Link to={{ view: 'user', run: useRunName(), round: 1, user }}>{user}</Link> trained on the photo and{' '}
          {copies} augmented {copies === 1 ? 'copy' : 'copies'} in round 1.
          {is_thinned && ' To save time, the model may skip some patches of a copy.'}
          {images.length <= copies && ` These are the first ${images.length} images.`}
        </p>
      </div>
      <ol class="gallery">
        {images.map((image, index) => (
          <li key={index}>
            <Picture image={image} label={index === 0 ? 'the original' : `copy ${index}`} />
          </li>
        ))}
      </ol>
    </div>
  );
}

/** Decode an image file that is given in base64, or by its path, which unlike base64 has a dot. */
async function decoded(image: string): Promise<ImageBitmap | HTMLImageElement> {
  // The gateway's content policy forbids `data:` URLs.
  if (!image.includes('.')) return createImageBitmap(new Blob([fromBase64(image)]));
  const element = Object.assign(new Image(), { src: image });
  await element.decode();
  return element;
}

/** Draw an image. Its place stays empty if its file is missing. */
function Picture({ image, label }: { image: string; label: string }): JSX.Element {
  const canvas = useRef<HTMLCanvasElement>(null);
  const { value: bitmap } = useLoaded(image, () => decoded(image));
  useEffect(() => {
    if (bitmap === null) return;
    const { width, height } = bitmap;
    Object.assign(canvas.current!, { width, height }).getContext('2d')!.drawImage(bitmap, 0, 0);
  }, [bitmap]);
  return <canvas ref={canvas} role="img" aria-label={label} />;
}
