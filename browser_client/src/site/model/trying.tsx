/** Applies the shared model to new photos. They are not stored, and count in no model. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { asSentence, counted, percent } from '../../dashboard/format';
import { FileButton } from '../../dashboard/parts/elements';
import { Thumbnail, Thumbnails, ThumbnailSource } from '../../review/thumbnail';
import { messageOf } from '../../training/engine';
import type { Progress } from '../pass/progress';
import type { Prediction } from './sorted';

/** A new photo with its class, or the reason why the browser cannot read it. */
export type Tried = { readonly file: string } & ((Prediction & { readonly thumbnail: Blob }) | { problem: string });
export type OnProgress = (progress: Progress) => void;
export type TryPhotos = (files: readonly File[], onProgress: OnProgress) => Promise<readonly Tried[]>;

const MOST_AT_ONCE = 100;
const TOO_MANY = `Try up to ${MOST_AT_ONCE} photos at once. To sort more, add them to your photos.`;

interface Results {
  readonly tried: readonly Tried[];
  readonly thumbnails: Thumbnails;
  /** Differs for each result, so that a canvas never keeps an earlier photo. */
  readonly number: number;
}

/** `model` names the model. If it changes, the same photos are tried again. */
export function Trying({ model, tryPhotos }: { model: number; tryPhotos: TryPhotos }): JSX.Element {
  const [files, setFiles] = useState<readonly File[]>([]);
  const [results, setResults] = useState<Results | null>(null);
  const [isBusy, setIsBusy] = useState(false);
  const [progress, setProgress] = useState<Progress | null>(null);
  const [problem, setProblem] = useState('');
  const newest = useRef(0);

  useEffect(() => {
    if (files.length === 0) return;
    const number = ++newest.current;
    const finish = (tried: readonly Tried[], failure: string): void => {
      if (number !== newest.current) return;
      setResults({ tried, thumbnails: thumbnailsOf(tried), number });
      setProblem(failure);
      setIsBusy(false);
    };
    if (files.length > MOST_AT_ONCE) return finish([], TOO_MANY);
    setIsBusy(true);
    setProgress(null);
    tryPhotos(files, (latest) => number === newest.current && setProgress(latest)).then(
      (tried) => finish(tried, ''),
      (error: unknown) => finish([], asSentence(messageOf(error))),
    );
  }, [files, model]);

  return (
    <section class="card" id="trying">
      <header>
        <h2>Try new photos</h2>
        <FileButton label="Choose new photos" accept="image/*" onChoose={setFiles} />
      </header>
      <p class="lead" role="status">
        {isBusy ? busyText(progress) : 'They stay on this device, and are not kept.'}
      </p>
      {problem !== '' && (
        <p class="problem" role="alert">
          {problem}
        </p>
      )}
      {results !== null && (
        <ThumbnailSource.Provider value={{ thumbnails: results.thumbnails, isOnline: true }}>
          <ul class="sorted-photos" key={results.number} aria-busy={isBusy}>
            {results.tried.map((tried, index) => (
              <Photo key={index} tried={tried} index={index} />
            ))}
          </ul>
        </ThumbnailSource.Provider>
      )}
    </section>
  );
}

const busyText = (progress: Progress | null): string =>
  progress === null
    ? 'Looking at the photos…'
    : `Looking at the photos: ${counted(progress.done)} of ${counted(progress.total)}`;

function thumbnailsOf(tried: readonly Tried[]): Thumbnails {
  const pictures = tried.map((photo) => ('thumbnail' in photo ? photo.thumbnail : null));
  return new Thumbnails(async (index) => pictures[Number(index)]!);
}

function Photo({ tried, index }: { tried: Tried; index: number }): JSX.Element {
  if ('problem' in tried) {
    return (
      <li class="not-read">
        <bdi>{tried.file}</bdi>
        <small>{asSentence(tried.problem)}</small>
      </li>
    );
  }
  return (
    <li title={tried.file}>
      <Thumbnail photo={String(index)} />
      <span class="sorted-caption">
        <b>
          <bdi>{tried.predicted}</bdi>
        </b>
        <small>{percent(tried.probability)}</small>
      </span>
      <span class="sorted-caption">
        <bdi>{tried.file}</bdi>
      </span>
    </li>
  );
}
