/** The last step: what the shared model makes of the owner's photos, and the ways to use it. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { asSentence, quantity } from '../../dashboard/format';
import { saveFile } from '../../dashboard/save_file';
import { type Thumbnails, ThumbnailSource } from '../../review/thumbnail';
import { messageOf } from '../../training/engine';
import { Shelves } from './shelves';
import { predictionsCsv, type SortedPhoto } from './sorted';
import './style.css';
import { Trying, type TryPhotos } from './trying';

export interface SharedModelProps {
  readonly run: string;
  /** The round of the model. */
  readonly round: number;
  /** The number of the sites whose sums it has. */
  readonly owners: number;
  readonly classes: readonly string[];
  /** All photos with this model's predictions, or null while these are computed. */
  readonly photos: readonly SortedPhoto[] | null;
  /** Sentences on how good the model is on these photos. */
  readonly scores: readonly string[];
  readonly thumbnails: Thumbnails;
  /** Downloads the ZIP file with the model as ONNX. */
  readonly download: () => Promise<Blob>;
  readonly tryPhotos: TryPhotos;
}

export function SharedModel(props: SharedModelProps): JSX.Element {
  const { run, round, classes, photos, scores, thumbnails } = props;
  const source = useMemo(() => ({ thumbnails, isOnline: true }), [thumbnails]);
  const [isDownloading, setIsDownloading] = useState(false);
  const [problem, setProblem] = useState('');
  const name = `${run}-model-${round}`;

  const savePredictions = (): void => {
    saveFile(new Blob([predictionsCsv(photos!)], { type: 'text/csv' }), `${name}.csv`);
  };
  const saveModel = async (): Promise<void> => {
    setIsDownloading(true);
    setProblem('');
    try {
      saveFile(await props.download(), `${name}.zip`);
    } catch (error) {
      setProblem(asSentence(messageOf(error)));
    }
    setIsDownloading(false);
  };

  return (
    <div class="shared-model" id="shared-model" data-round={round}>
      <section class="card">
        <header>
          <h2>Model {round}</h2>
          <div class="tools">
            <button type="button" disabled={photos === null} onClick={savePredictions}>
              Save predictions (CSV)
            </button>
            <button type="button" class="quiet" disabled={isDownloading} onClick={() => void saveModel()}>
              Save model (ONNX)
            </button>
          </div>
        </header>
        <div role="status">
          {isDownloading && <p class="lead">Preparing the model’s file. This can take a minute.</p>}
        </div>
        {problem !== '' && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        <p class="soft">
          It has learnt from the {props.owners === 1 ? 'summary' : 'summaries'} of {quantity(props.owners, 'owners')}.
        </p>
        {scores.length > 0 && (
          <details id="model-scores">
            <summary>How good is it on your photos?</summary>
            {scores.map((line) => (
              <p key={line}>{asSentence(line)}</p>
            ))}
          </details>
        )}
      </section>
      <Trying model={round} tryPhotos={props.tryPhotos} />
      <section class="card">
        <header>
          <h2>Your photos by class</h2>
        </header>
        {photos === null ? (
          <p class="lead" role="status">
            Sorting your photos …
          </p>
        ) : (
          <ThumbnailSource.Provider value={source}>
            <Shelves photos={photos} classes={classes} />
          </ThumbnailSource.Provider>
        )}
      </section>
    </div>
  );
}
