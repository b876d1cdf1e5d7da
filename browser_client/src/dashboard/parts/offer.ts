/** Finds out on which terms this tab could train for a run. */
import { createContext } from 'preact';
import { type Offer, offerOf } from '../../privacy/offer';
import { type Policy, type Terms, whyRefused, whyTooWeak } from '../../privacy/policy';
import { useModel } from '../context';
import { useLoaded } from '../loading';

/** The offer of a plain run. It is open for training at once, because there are no statements to verify. */
export const PLAIN_OFFER: Offer = { state: 'open', terms: null };

/** Passes a run's offer to the parts of the page on which a person trains on their own examples. */
export const RunOffer = createContext<Offer | null>(null);

/** Return a run's offer, or null until the gateway has listed the run and its statements are verified. */
export function useOffer(run: string): Offer | null {
  // This is undefined while the run is not listed, and null for a plain run.
  const helpers = useModel().runList?.find((line) => line.run === run)?.helpers;
  const key = helpers ? JSON.stringify([run, helpers]) : null;
  const { value: offer, problem } = useLoaded(key, async () => {
    // Only protected runs need the code that checks signatures.
    const { verified } = await import('../../privacy/statements');
    return offerOf({ run, helpers: helpers! }, verified);
  });
  if (helpers === null) return PLAIN_OFFER;
  if (problem !== '') return { state: 'invalid', reason: `its terms cannot be checked (${problem})` };
  return offer;
}

/**
 * Return why the tab does not train on these terms, or null if it does. With `isOwn`, the examples are the person's
 * own, and `whyTooWeak` applies too.
 */
export function obstacleOf(terms: Terms | null, policy: Policy, isOwn: boolean): string | null {
  const refusal = whyRefused(terms, policy);
  if (refusal !== null) return refusal;
  if (!isOwn || terms === null) return null;
  return whyTooWeak(terms);
}
