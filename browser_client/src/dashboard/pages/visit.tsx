/**
 * The page on which this tab takes part in a run as a website's visitor would, through the element `<fedbus-client>`.
 *
 * The page shows the element only if the run protects updates as well as the person demands.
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
 * Show the element, or why the tab does not train. The caller ensures that there is a connection to the server (`api`
 * and `tab`), and a run that this tab can join as a visitor (`visitedRun`).
 */
export function VisitPage(): JSX.Element {
  const { api, tab, visitedRun, runList } = useModel();
  const offer = useOffer(visitedRun!);
  // The element does not know the least protection that the person has chosen (`policy`), so it is checked here. The
  // argument `true` also rules out the little noise and few users that are meant only for simulations.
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
    // The terms are valid but unacceptable. Show why, with the form in which the person can change their demands.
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
