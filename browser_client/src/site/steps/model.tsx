/** The last step: waits for the shared model, and shows it. */
import type { JSX } from 'preact';
import type { SharedModel as Model } from '../coordinator/state';
import { SharedModel } from '../model/shared_model';
import { resultsOf } from '../state/results';
import type { Site } from '../state/site';
import { Note, Title } from './frame';
import { useLoaded } from './loaded';
import { SendingStatus } from './status';

export function ModelStep({ site }: { site: Site }): JSX.Element {
  const { model } = site.state;
  return (
    <div class="sheet broad">
      <Title>The shared model</Title>
      <SendingStatus site={site} />
      {model !== null && <Results site={site} model={model} />}
    </div>
  );
}

function Results({ site, model }: { site: Site; model: Model }): JSX.Element {
  const { album } = site;
  const { run, classes } = album.terms!;
  const { value, problem } = useLoaded(() => resultsOf(album, model), [model.sha256, album.revision]);
  // The predictions of an earlier model must not be saved under this one's name.
  const results = value?.model === model.sha256 ? value : null;
  if (problem !== '') {
    return (
      <Note id="model-problem" kind="problem">
        <p>{problem}</p>
      </Note>
    );
  }
  return (
    <SharedModel
      run={run}
      round={model.round}
      owners={model.sites.length}
      classes={classes}
      photos={results?.photos ?? null}
      scores={results?.scores ?? []}
      thumbnails={site.thumbnails}
      download={() => site.modelFile(model)}
      tryPhotos={(files, onProgress) => site.tryPhotos(files, model, onProgress)}
    />
  );
}
