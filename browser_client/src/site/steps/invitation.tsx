/** What an owner reads first: who asks, for what, and what it takes. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { byteSize, counted } from '../../dashboard/format';
import { GOOD_START } from '../../review/progress';
import { downloadBytes } from '../python/start';
import type { Site } from '../state/site';
import { Choosing } from './choosing';
import { Title } from './frame';

const CLASSES_AT_FIRST = 16;

export function Invitation({ site }: { site: Site }): JSX.Element {
  return (
    <div id="invitation">
      <Title>Help to train a model that sorts photos</Title>
      <WhoAsks site={site} />
      <ul class="promises">
        <li>
          <b>Your photos stay here.</b> Only a summary leaves this device, once you approve it.
        </li>
        <li>
          <b>You label about {GOOD_START} photos.</b> Then you get the model that all owners train together.
        </li>
        <li id="download-size">
          <b>{byteSize(site.encoderBytes + downloadBytes)} to download, once.</b> Of that, {byteSize(site.encoderBytes)}{' '}
          wait until you choose photos.
        </li>
      </ul>
      {site.mayAddPhotos && <Choosing site={site} isMain />}
    </div>
  );
}

export function WhoAsks({ site }: { site: Site }): JSX.Element {
  const { by, run, classes } = site.album.terms!;
  return (
    <>
      <p class="intro" id="who-asks">
        The coordinator at <b>{site.host}</b> {by !== '' && <bdi>({by})</bdi>} invites you to the run <b>{run}</b>. You
        take part as <b>{site.login.site}</b>.
      </p>
      <section class="card">
        <h2>The model learns these classes</h2>
        <Classes names={classes} />
      </section>
    </>
  );
}

function Classes({ names }: { names: readonly string[] }): JSX.Element {
  const [showsAll, setShowsAll] = useState(false);
  const shown = showsAll ? names : names.slice(0, CLASSES_AT_FIRST);
  return (
    <div class="class-names">
      <ul id="classes">
        {shown.map((name) => (
          <li key={name}>
            <bdi>{name}</bdi>
          </li>
        ))}
      </ul>
      {names.length > CLASSES_AT_FIRST && (
        <button type="button" class="as-link" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? 'Show fewer' : `Show all ${counted(names.length)}`}
        </button>
      )}
    </div>
  );
}
