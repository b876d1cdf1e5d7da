/**
 * The page on which this tab takes part in a run as a website's visitor would, through the element `<fedbus-client>`.
 *
 * The run's offer contains its terms of privacy. They are signed by its helpers, the parties that together unmask the
 * sum of the updates, and are null if the run has no masks. The page shows the element only if the terms meet what the
 * person demands, such as masks or certain helpers.
 */
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { openRuns } from '../../gateway/api';
import { useModel } from '../context';
import { ClientElement } from '../embed/client_element';
import { OwnConsent } from '../parts/consent';
import { Demands, Obstacle } from '../parts/demands';
import { Heading } from '../parts/heading';
import { obstacleOf, useOffer } from '../parts/offer';

/**
 * Show the element, or why the tab does not train. This needs a gateway and a `visitedRun`, so reports lack the page.
 */
export function VisitPage(): JSX.Element {
  const { api, tab, visitedRun, runList } = useModel();
  const offer = useOffer(visitedRun!);
  // The element does not know the person's demands, so they are checked here. An offer is `open` once its terms are
  // verified. The argument `true` also rules out terms that are too weak for a person's own examples.
  const isAllowed = offer?.state === 'open' && obstacleOf(offer.terms, tab!.demands.policy, true) === null;
  // Store the keys of new helpers, so that the browser notices if a later run has other keys under their names.
  useEffect(() => {
    if (isAllowed && offer.terms !== null) tab!.demands.remember(offer.terms);
  }, [isAllowed, offer]);
  const content = (): JSX.Element => {
    // An ended run takes no updates, so its model can be tried whatever its terms were.
    if (isAllowed || !openRuns(runList!).includes(visitedRun!)) {
      return <ClientElement key={visitedRun} token={api!.token} />;
    }
    // The terms are still missing or are invalid, which this card explains.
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
