/** The bar that leads from the labels to the model. It shows whenever labels are not yet in the model. */
import type { JSX } from 'preact';
import { counted, quantity } from '../../dashboard/format';
import { GOOD_START } from '../../review/progress';
import type { Site } from '../state/site';
import { Meter } from './frame';
import { SendNews, statusOf } from './status';

export function WayOn({ site }: { site: Site }): JSX.Element | null {
  const { step } = site;
  const hasNews = site.news !== null && site.maySend;
  if (step !== 'label' && !(step === 'photos' && hasNews)) return null;
  return (
    <div class="way-on">
      {/* A banner would move the classes' buttons under the pointer. */}
      {step === 'label' && site.isOffline && (
        <span class="chip" id="offline" role="status" data-kind="past">
          Offline<span class="if-wide">. You can go on labelling.</span>
        </span>
      )}
      {site.hasSent ? <AfterSending site={site} /> : <Goal site={site} />}
    </div>
  );
}

function Goal({ site }: { site: Site }): JSX.Element {
  const { labels, listed } = site.album;
  const { training, labelled } = listed!;
  const goal = Math.min(GOOD_START, training);
  const isEnough = labels.length >= goal || labelled >= goal;
  let text = `${counted(labels.length)} of ${quantity(goal, 'labels')}`;
  if (labelled >= goal) text = `Your folders label ${quantity(labelled, 'photos')}`;
  if (labels.length >= goal) text = quantity(labels.length, 'labels');
  const soFar = labelled > 0 ? `${counted(labelled)} from folders too.` : 'Not sent yet.';
  return (
    <>
      <p id="label-count" data-count={labels.length}>
        <b>{text}</b> <span class="soft">{isEnough ? 'That is a good start.' : soFar}</span>
      </p>
      <Meter label="Labels" share={isEnough ? 1 : labels.length / goal} />
      <button type="button" id="go-on" class={isEnough ? '' : 'quiet'} onClick={() => site.go('send')}>
        Next: send
      </button>
    </>
  );
}

const AfterSending = ({ site }: { site: Site }): JSX.Element => (
  <>
    <p id="label-count" data-count={site.album.labels.length}>
      {statusOf(site).title}
    </p>
    {site.sending.stage === 'unsent' && site.maySend ? (
      <SendNews site={site} />
    ) : (
      <button type="button" class="quiet" id="go-on" onClick={() => site.go('model')}>
        See the model
      </button>
    )}
  </>
);
