/**
 * Tells a visitor what they agree to, and what has become of their examples. Change the consent only together with
 * docs/privacy.md.
 */
import { outsideHelpers, type Terms } from '../../privacy/policy';
import { aboutNoise } from '../../privacy/wording';
import { VISITOR_ROUNDS } from '../../schemas/generated/constants';
import type { SharedModel } from '../../schemas/generated/gateway';
import type { Offer } from '../api';
import type { Agreement } from '../offer';
import { type Entry, nextEntries } from './kept';

const LIST = new Intl.ListFormat('en-GB');

/** Return the offer for a visitor's examples. Its text has several paragraphs, and includes both lists. */
export function offerFor({ offer, own }: Agreement): Offer {
  const { terms } = own!;
  const noun = own!.noun === 'images' ? 'photos' : own!.noun;
  const sends = [
    `what the model has learned from you, as a change of its numbers${terms ? ', and how well the model did, both encrypted' : ''}`,
    ...(terms ? [] : [`how many ${noun} you gave, and how many of them the model got wrong`]),
    'a random name for this browser, your network address and your type of browser',
    'how your device computes and how fast, when it trains, and whether that fails' + (terms ? '' : ' and why'),
  ];
  const unprotected = terms
    ? despiteProtection(terms, noun)
    : [
        `Whoever runs that server may be able to reconstruct your ${noun} and answers from the change.`,
        `Other visitors get each new model, which can also reveal your ${noun}. They see these details under an alias, ` +
          'but not your address, and only the size and a fingerprint of your change.',
      ];
  const text = [
    `Your device trains the shared model on your ${noun} and answers. It does not upload them, but a model can ` +
      `reveal what it has learned. So use nothing private.`,
    [`It sends to ${new URL(offer.gateway).host}:`, ...sends].join('\n• '),
    ...unprotected,
    `This browser keeps your ${noun} and answers until you delete them, and trains on each up to ${VISITOR_ROUNDS} ` +
      'times, also on later visits. Deleting does not take back what was sent. The random name and the counts stay ' +
      'until you clear this site’s data.',
  ];
  return { ...offer, sends, unprotected, text: text.join('\n\n') };
}

function despiteProtection(terms: Terms, noun: string): readonly string[] {
  const others = outsideHelpers(terms).map(({ name }) => `“${name}”`);
  const reading = `decrypt your change, and perhaps reconstruct your ${noun} and answers from it.`;
  return [
    ...(others.length === 0
      ? [`Whoever runs that server holds all keys. They can ${reading}`]
      : [
          `The server gets only the sum of at least ${terms.min_users} visitors’ changes, blurred with random noise. ` +
            `Only together with the other holders of keys (${LIST.format(others)}) could it ${reading}`,
          `${aboutNoise(terms, noun, 'changes')} These figures measure how much can be learned about you. ` +
            'This assumes that the page does what it says, and that the other visitors are real.',
        ]),
    `Other visitors get each new model, and see under an alias how, when and how long your device trained. ` +
      `That can show how many ${noun} you gave or corrected.`,
    `This browser takes part in at most ${terms.max_participations} of the rounds. Deleting does not reset that.`,
  ];
}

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
