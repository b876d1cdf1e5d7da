/** Shows a pass at work: how far it is, and the teacher's newest guesses. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { byteSize, counted, percent, quantity } from '../../dashboard/format';
import { Thumbnail, ThumbnailSource } from '../../review/thumbnail';
import { about } from '../../runs/durations';
import type { Activity } from '../state/adding';
import type { Site } from '../state/site';
import { Meter, Title } from './frame';

export function Passing({ site, activity }: { site: Site; activity: Activity }): JSX.Element {
  const { adding, thumbnails } = site;
  const source = useMemo(() => ({ thumbnails, isOnline: true }), [thumbnails]);
  const { text, share } = progressOf(activity);
  const secondsLeft = 'secondsLeft' in activity ? activity.secondsLeft : null;
  return (
    <div class="sheet" id="passing" data-phase={activity.phase}>
      <Title>Looking at your photos</Title>
      <p class="intro">This happens on your device, and only once. Keep this page open. {adding.screenProblem}</p>
      <section class="card working">
        <p id="pass-progress">
          <b>{text}</b> {secondsLeft !== null && <span class="soft">{about(secondsLeft)} left</span>}
        </p>
        <button type="button" class="quiet" id="stop" disabled={!adding.mayStop} onClick={() => void adding.stop()}>
          Stop
        </button>
        <Meter label="Progress" share={share} />
      </section>
      {adding.guesses.length > 0 && (
        <section class="card">
          <h2>First guesses</h2>
          <p class="lead">Some are wrong. Your labels correct them in the next step.</p>
          <ThumbnailSource.Provider value={source}>
            <ul class="sorted-photos" id="guesses">
              {adding.guesses.map(({ id, label, probability }) => (
                <li key={id}>
                  <Thumbnail photo={id} />
                  <span class="sorted-caption">
                    <bdi>{label ?? 'no class'}</bdi>
                    {label !== null && <small>{percent(probability)}</small>}
                  </span>
                </li>
              ))}
            </ul>
          </ThumbnailSource.Provider>
        </section>
      )}
    </div>
  );
}

function progressOf(activity: Activity): { text: string; share?: number } {
  switch (activity.phase) {
    case 'finding':
      return { text: 'Finding the photos…' };
    case 'download': {
      const { done, total } = activity;
      if (done >= total) return { text: 'Starting the model…' };
      return { text: `Downloading the model: ${byteSize(done)} of ${byteSize(total)}`, share: done / total };
    }
    case 'pass': {
      const { done, total } = activity;
      return { text: `${counted(done)} of ${quantity(total, 'photos')}`, share: done / Math.max(1, total) };
    }
    case 'listing':
      return { text: 'Finding the most useful photos…' };
  }
}
