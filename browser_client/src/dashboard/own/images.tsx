/** The cards in which a person gives a run's model images from this device, to try the model or to train it. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { displayName } from '../../runs/details';
import { resultRound } from '../../runs/result';
import type { ImageSpec, Manifest } from '../../schemas/generated/manifest';
import { targetOf, toImages } from '../../training/image_files';
import { type Images, readImages, writeImages } from '../../training/shards';
import { useModel } from '../context';
import { percent, shortList } from '../format';
import type { OpenRun } from '../model';
import { Bar, Card, ExternalText, FileButton, Problem } from '../parts/elements';
import { ImageCanvas } from '../parts/image_canvas';
import type { Encode, OwnExample, OwnList } from './examples';
import { modelName } from '../run_texts';
import { useGuesses } from './guesses';
import { MAX_LISTED_CLASSES, OwnTraining } from './training';

/** Up to this many classes, each gets a card to which images can be added. A model such as ViT has a thousand. */
const MAX_CARDS = 20;

/** Show both cards. `images` describes the model's input and names its classes. */
export function OwnImages(props: { run: OpenRun; manifest: Manifest; images: ImageSpec }): JSX.Element {
  const { run, manifest, images } = props;
  const { classes } = images;
  const dashboard = useModel();
  const { own } = dashboard;
  const target = targetOf(manifest, images);
  const isGrey = target.channels === 1;
  const invertLight = isGrey && own.invertLight;
  const format = JSON.stringify({ ...target, invertLight });
  // Convert while rendering. `useEffect` would run too late: the cards would first give this model the images that were
  // made for another one. `convertTo` compares `format` as a text, and does nothing unless that has changed.
  const encode = convertingOnce((file) => toImages([file], target, invertLight));
  for (const list of [own.images, own.tried]) void list.convertTo(format, encode);
  const add = (files: readonly File[], label: string | null = null): void =>
    void readExamples(files, label).then(({ examples, problem }) => own.images.add(examples, problem));
  const converted = useImages(own.images);
  const hasCards = classes.length <= MAX_CARDS;
  const invertCheckbox = isGrey && (
    <label>
      <input
        type="checkbox"
        checked={own.invertLight}
        onChange={(event) => {
          own.invertLight = event.currentTarget.checked;
          dashboard.drawNow();
        }}
      />{' '}
      Invert images with a light background (for models trained on light objects on black)
    </label>
  );
  // An ended run has no card for training, so the checkbox moves to the card for trying photos.
  const hasEnded = run.playback.view.finished_at !== null;
  return (
    <>
      <TryPhoto run={run} classes={classes}>
        {hasEnded && invertCheckbox}
      </TryPhoto>
      {!hasEnded && (
        <OwnTraining
          run={run}
          noun="images"
          list={own.images}
          classes={classes}
          onFiles={add}
          onCardFiles={hasCards ? add : undefined}
          titleOf={(file) => file.name}
          renderItem={(file, index) => <ImageCanvas images={converted!} index={index} label={file.name} />}
        >
          <p class="lead">
            The model can also propose the classes. Add images here, or drop them anywhere on the dashboard.
            {!hasCards && ` The model knows these classes: ${shortList(classes, MAX_LISTED_CLASSES)}.`}
          </p>
          <div class="tools">
            <FileButton label="Add unsorted images" accept="image/*" onChoose={add} />
            {invertCheckbox}
          </div>
        </OwnTraining>
      )}
    </>
  );
}

/** Show how the run's result classifies photos. They have their own list, so they do not disturb the training. */
function TryPhoto(props: { run: OpenRun; classes: readonly string[]; children?: JSX.Element | false }): JSX.Element {
  const { run, classes, children } = props;
  const { own, tab } = useModel();
  const { tried } = own;
  const images = useImages(tried);
  const round = resultRound(run.playback.view);
  const { guesses, status } = useGuesses(run, round, tried.shard);
  const choose = (files: readonly File[]): void =>
    void readExamples(files, null).then(({ examples, problem }) => tried.replace(examples, problem));
  return (
    <Card title="Try the model" id="try" aside={<FileButton label="Try a photo" accept="image/*" onChoose={choose} />}>
      <Problem>{tried.problem}</Problem>
      {images !== null && tried.chosen.length > 0 && (
        <>
          <ol class="tried plain">
            {tried.chosen.map(({ item }, position) => (
              <li key={position}>
                <ImageCanvas images={images} index={position} label={item.name} />
                <div>
                  {guesses?.[position]?.map(({ index, share }) => (
                    <div key={index} class="guess">
                      <ExternalText>{displayName(classes[index]!)}</ExternalText> <span>{percent(share)}</span>
                      <Bar label={classes[index]!} share={share} />
                    </div>
                  ))}
                </div>
              </li>
            ))}
          </ol>
          {guesses === null && <p class="lead">{tab!.participation?.view.problem || status}</p>}
        </>
      )}
      <small>The predictions come from {modelName(round)}. The photo stays here and trains nothing.</small>
      {children && <div class="tools">{children}</div>}
    </Card>
  );
}

/** Return the images as the model gets them, or null while they are being converted. */
function useImages({ shard }: OwnList<File>): Images | null {
  return useMemo(() => shard && readImages(shard), [shard]);
}

/** Return an encoder that converts each file only once. People add photos one by one, and large ones decode slowly. */
function convertingOnce(convert: (file: File) => Promise<Images>): Encode<File> {
  const converted = new WeakMap<File, Images>();
  return async (files) => {
    for (const file of files) if (!converted.has(file)) converted.set(file, await convert(file));
    const first = converted.get(files[0]!)!;
    const data = new Uint8Array(files.length * first.data.length);
    files.forEach((file, index) => data.set(converted.get(file)!.data, index * first.data.length));
    return writeImages({ ...first, count: files.length, data });
  };
}

/**
 * Return the files as examples of the class `label`, or with null as unsorted ones. `problem` names the files that the
 * browser cannot read as images. An example with a label was added to the card of its class, and is shown there.
 */
async function readExamples(files: readonly File[], label: string | null) {
  const unreadable: string[] = [];
  const examples: OwnExample<File>[] = [];
  for (const file of files) {
    const bitmap = await createImageBitmap(file).catch(() => null);
    if (bitmap === null) unreadable.push(file.name);
    else examples.push({ item: file, label, isInCard: label !== null });
    bitmap?.close();
  }
  if (unreadable.length === 0) return { examples, problem: '' };
  return { examples, problem: `This browser cannot read these files as images: ${unreadable.join(', ')}.` };
}
