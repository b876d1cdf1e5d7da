/** The last step: waits for the shared model, and shows it. */
import type { JSX } from 'preact';
import { quantity } from '../../dashboard/format';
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
      {site.sending.stage === 'included' && <LeftOut site={site} />}
      {model !== null && <Results site={site} model={model} />}
    </div>
  );
}

/** New photos can wait for a group although the latest summary is sent. */
function LeftOut({ site: { album } }: { site: Site }): JSX.Element | null {
  const { value: outlook } = useLoaded(() => album.outlook(), [album.revision]);
  const training = album.listed?.training ?? 0;
  if (outlook === null || outlook.photos >= training) return null;
  return (
    <Note id="left-out" kind="caution">
      <p>Your summary leaves out {quantity(training - outlook.photos, 'photos')}. The step “Send” says why.</p>
    </Note>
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
