/**
 * The page on which this tab takes part in a run as a visitor, through the element that any website can embed. It shows
 * the element only if the run's terms of privacy (its offer) meet the person's demands. Reports do not load this
 * module.
 */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { useModel } from '../context';
import { ClientElement } from '../embed/client_element';
import { OwnConsent } from '../parts/consent';
import { Demands, Obstacle } from '../parts/demands';
import { Heading } from '../parts/elements';
import { obstacleOf, useOffer } from '../parts/offer';

export function VisitPage(): JSX.Element {
  const { api, tab, visitedRun, runList } = useModel();
  const offer = useOffer(visitedRun!);
  // The element does not know the demands of this browser and of its link.
  const isAllowed = offer?.state === 'open' && obstacleOf(offer.terms, tab!.demands.policy, true) === null;
  useEffect(() => {
    if (isAllowed && offer.terms !== null) tab!.demands.remember(offer.terms);
  }, [isAllowed, offer]);
  const content = (): JSX.Element => {
    if (isAllowed || !openRuns(runList!).includes(visitedRun!)) {
      return <ClientElement key={visitedRun} token={api!.token} />;
    }
    if (offer?.state !== 'open') return <OwnConsent runs={[visitedRun!]} offer={offer} ownNoun="examples" />;
    return (
      <>
        <Obstacle terms={offer.terms} isOwn />
        <Demands />
      </>
    );
  };
  return (
    <div class="visit">
      <Heading title={`Take part in ${visitedRun}`} />
      {content()}
    </div>
  );
}
