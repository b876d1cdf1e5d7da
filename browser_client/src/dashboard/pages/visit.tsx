/** Take part in a run with visitors, through the element that any page can use. Reports do not load this. */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { useModel } from '../context';
import { ClientElement } from '../embed/client_element';
import { Demands, Obstacle, obstacleOf, OwnConsent, useOffer } from '../parts/consent';
import { Heading } from '../parts/elements';

export function VisitPage(): JSX.Element {
  const { api, tab, visitedRun, runList } = useModel();
  const offer = useOffer(visitedRun!);
  // The element does not know the demands of this browser and of its link.
  const isAllowed = offer?.state === 'open' && obstacleOf(offer.terms, tab!.demands.policy, true) === null;
  useEffect(() => {
    if (isAllowed && offer.terms !== null) tab!.demands.remember(offer.terms);
  }, [isAllowed, offer]);
  return (
    <div class="visit">
      <Heading title={`Take part in ${visitedRun}`} />
      {isAllowed || !openRuns(runList!).includes(visitedRun!) ? (
        <ClientElement key={visitedRun} token={api!.token} />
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
