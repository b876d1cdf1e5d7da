/** Tells a visitor in English what they agree to, and what has become of their answers. */
import { epsilonOf } from '../../privacy/epsilon';
import { outsideHelpers, type Terms } from '../../privacy/policy';
import type { SharedModel } from '../../schemas/generated/gateway';
import type { ConsentFacts, Offer, VisitorStatus } from '../api';
import type { Agreement } from '../offer';
import { CONSENT_WORDS, consentOf } from '../words/consent';
import { STATUS } from '../words/english';
import { statusText } from '../words/status';
import { Wording } from '../words/wording';
import { type Entry, nextEntries } from './kept';

const EXAMPLES: Readonly<Record<string, ConsentFacts['examples']>> = { images: 'photos', texts: 'texts' };
/** Another visitor would take the place, and two updates differ by at most twice the largest norm. */
const SENSITIVITY = 2;

/** Return the offer for a visitor's examples. Its text has several paragraphs: the summary, and then all details. */
export function offerFor({ offer, own }: Agreement, hasClassSums = false): Offer {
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

/** Return a sentence about the examples while the device does not train. */
export function statusOf(entries: readonly Entry[], { round, places }: SharedModel, isSpent: boolean): string {
  const end = !places ? 'The training is over.' : isSpent ? 'This browser has taken part as often as it may.' : '';
  if (entries.length === 0) return end;
  const missing = places ? places.count - places.taken : 0;
  const next =
    missing > 0
      ? `The next model is waiting for ${missing} more visitor${missing === 1 ? '' : 's'}.`
      : 'The next model is being made.';
  const uncounted = entries.filter(({ countedIn }) => countedIn === null);
  if (uncounted.length === 0) {
    const counted = entries.length === 1 ? 'Your answer was counted.' : `Your ${entries.length} answers were counted.`;
    const isNewer = entries.every(({ countedIn }) => countedIn! <= round);
    return [counted, isNewer ? 'The new model is here.' : places && next, end].filter(Boolean).join(' ');
  }
  if (end || nextEntries(uncounted, 1).length === 0) return `Not all of your answers have counted. ${end}`.trim();
  return entries.some(({ rounds }) => rounds.includes(places!.round))
    ? `${next} Your newer answers will count after that, while this page is open.`
    : 'Waiting for your turn. Keep this page open.';
}
