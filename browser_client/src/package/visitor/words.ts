/**
 * Writes the English texts that `Client` gives to a page with visitors. The element can use its owner's words instead.
 */
import { epsilonOf } from '../../privacy/epsilon';
import { outsideHelpers, type Terms } from '../../privacy/policy';
import type { ConsentFacts, Offer, VisitorStatus } from '../api';
import type { Agreement } from '../offer';
import { CONSENT_WORDS, consentOf } from '../words/consent';
import { STATUS } from '../words/english';
import { statusText } from '../words/status';
import { Wording } from '../words/wording';

const EXAMPLES: Readonly<Record<string, ConsentFacts['examples']>> = { images: 'photos', texts: 'texts' };
/**
 * ε compares a round with one in which another visitor takes part. Two updates differ by twice the clip norm at most.
 */
const SENSITIVITY = 2;

/** Return the offer for a visitor's examples. Its text has several paragraphs: the summary, and then all details. */
export function offerFor({ offer, own }: Agreement, hasClassSums: boolean): Offer {
  const { noun, terms } = own!;
  const { host, hostname } = new URL(offer.gateway);
  const facts = { examples: EXAMPLES[noun] ?? 'entries', server: host, hasClassSums, masks: terms && masksOf(terms) };
  const { summary, sendsTo, sends, unprotected, keeps } = consentOf(facts, hostname, new Wording(CONSENT_WORDS));
  const paragraphs = [summary, [sendsTo, ...sends].join('\n• '), ...unprotected, keeps];
  return { ...offer, summary, facts, sends, unprotected, text: paragraphs.join('\n\n') };
}

function masksOf(terms: Terms): ConsentFacts['masks'] {
  return {
    helpers: outsideHelpers(terms).map(({ name }) => name),
    visitors: terms.min_users,
    rounds: terms.max_participations,
    epsilon: terms.noise > 0 ? epsilonOf(terms, SENSITIVITY) : null,
  };
}

/** Return the status in English. */
export const textOf = (status: VisitorStatus): string => statusText(status, new Wording(STATUS));
