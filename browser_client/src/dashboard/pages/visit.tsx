/** Take part in a run with visitors, through the element that any page can use. Reports do not load this. */
import { h, type JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { useDroppedFiles, useLoaded, useModel } from '../context';
import { Demands, Obstacle, obstacleOf, OwnConsent, useOffer } from '../parts/consent';
import { Heading, Problem } from '../parts/elements';

export function VisitPage(): JSX.Element {
  const { api, tab, visitedRun, runList } = useModel();
  const offer = useOffer(visitedRun!);
  // The element's workers and engines are beside its own bundle.
  const { problem } = useLoaded(
    'element',
    () => import(/* @vite-ignore */ new URL('client-element.js', document.baseURI).href),
  );
  // The element does not know the demands of this browser and of its link.
  const isAllowed = offer?.state === 'open' && obstacleOf(offer.terms, tab!.demands.policy, true) === null;
  useEffect(() => {
    if (isAllowed && offer.terms !== null) tab!.demands.remember(offer.terms);
  }, [isAllowed, offer]);
  // A dropped photo is no recording.
  useDroppedFiles(() => undefined, null);
  return (
    <div class="visit">
      <Heading title={`Take part in ${visitedRun}`} />
      <Problem>{problem && `This view failed to load: ${problem}. Reload the dashboard.`}</Problem>
      {isAllowed || !openRuns(runList!).includes(visitedRun!) ? (
        h('fedbus-client', { key: visitedRun, gateway: api!.base, token: api!.token })
      ) : offer?.state === 'open' ? (
        <>
          <Obstacle terms={offer.terms} isOwn />
          <Demands />
        </>
      ) : (
        <OwnConsent runs={[visitedRun!]} offer={offer} own="examples" />
      )}
    </div>
  );
}
