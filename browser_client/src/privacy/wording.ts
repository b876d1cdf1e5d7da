/**
 * Explains a run's protection to the person at the device. Every sentence must hold for the given terms, so change one
 * only together with the threat model in docs/research/protected_runs.md.
 */
import { DEFAULT_DELTA, LARGEST_USEFUL_EPSILON, OWN_HELPER } from '../schemas/generated/constants';
import { epsilonOf } from './epsilon';
import type { Offer } from './offer';
import { outsideHelpers, type Policy, type Terms, whyRefused } from './policy';

/** Each part may be empty. */
export interface Wording {
  /** Paragraphs to read before starting. */
  readonly summary: readonly string[];
  readonly helpers: readonly { readonly name: string; readonly key: string; readonly note: string }[];
  /** What the tab sends. */
  readonly sent: readonly string[];
  /** What the masks do not protect. */
  readonly unprotected: readonly string[];
}

const NOTHING: Wording = { summary: [], helpers: [], sent: [], unprotected: [] };
const PLAIN_RUN_WARNING = 'the server sees your update, and for simple models it can rebuild examples from it';
const ABOUT_THE_CLIENT = "this client's name, its training engine and its measured speed";
/**
 * The smallest noise multiplier at which the attacks of `fedbus audit-privacy --noise` rebuild no examples. Averaging
 * ten rounds with the default noise leaves about this much.
 */
const TRIED_NOISE = 0.15;
const NAMES = new Intl.ListFormat('en-GB');

/**
 * Explain what taking part would mean.
 *
 * `own` names the person's own examples, such as `images`. It is null if the tab trains on the server's examples.
 */
export function explain(offer: Offer, policy: Policy, own: string | null): Wording {
  const only = (...summary: string[]): Wording => ({ ...NOTHING, summary });
  switch (offer.state) {
    case 'no run':
      if (own !== null) {
        return only(`Your ${own} are used for a run only after you have seen its terms here and agreed.`);
      }
      return only(
        'There is no active run for this tab. If you start now, the tab trains for the next one, on examples from the server.',
        // Check whether the policy would refuse a plain run.
        whyRefused(null, policy) !== null
          ? 'The tab refuses runs that do not mask updates.'
          : `If that run does not mask updates, ${PLAIN_RUN_WARNING}.`,
      );
    case 'awaiting':
      return only(
        `This run waits for ${helperNames(offer.helpers)}. Nothing is trained until all helpers have signed its terms, ` +
          'which then appear here.',
      );
    case 'invalid':
      return only(`The tab does not train for this run, because ${offer.reason}.`);
    case 'open':
      return offer.terms === null ? plainRun(own) : protectedRun(offer.terms, policy, own);
  }
}

function plainRun(own: string | null): Wording {
  const ownCount = own === null ? '' : `the number of your ${own} that were trained on, `;
  return {
    ...NOTHING,
    summary: [
      own === null
        ? 'The tab trains on examples from the server, and uses none of your files for that.'
        : ownExamples(own),
      `What the tab learns is sent as an update, a change to the model. It is not hidden: ${PLAIN_RUN_WARNING}.`,
      `The server also gets ${ownCount}this tab's name, ` +
        "your network address, and your device's speed and timings.",
    ],
    sent: [
      "your update: the change of the model's weights",
      "in some runs, the user's personal model, or a correction for their next training",
      own === null
        ? 'the predicted class of each example, and the loss of the training steps'
        : 'a note that own examples were used',
      'progress: how many examples it has processed, and how long that took',
      ABOUT_THE_CLIENT,
      'the reason if a task fails',
    ],
  };
}

function protectedRun(terms: Terms, { pins }: Policy, own: string | null): Wording {
  const source = own === null ? 'This run shows the method. Its examples are on the server.' : ownExamples(own);
  const hasOutsider = outsideHelpers(terms).length > 0;
  const noteOn = (name: string, key: string): string => {
    if (name === OWN_HELPER) return "This is the operator's helper.";
    return pins.get(name) === key
      ? 'Your link names this key. Compare it with the key that this helper publishes.'
      : 'The operator names this helper; you have not checked it.';
  };
  return {
    summary: hasOutsider
      ? [source, ...promises(terms, own)]
      : [source, 'Updates are masked in logs and recordings. The operator can unmask them.'],
    helpers: terms.helpers.map(({ name, key }) => ({ name, key, note: noteOn(name, key) })),
    sent: [
      "your update, masked: the change of the model's weights",
      'under the same masks: the accuracy, the loss, and whether the update was scaled down',
      'for each helper, the seed of one mask, encrypted for this helper',
      'whether the tab is predicting or training, and whether a task fails or is refused',
      ABOUT_THE_CLIENT,
    ],
    unprotected: [
      "The page's code. Whoever serves it could change it.",
      'Made-up users. If the operator knows the other updates of a sum, it gets yours, plus any noise.',
      "This client's name, its network address, and when it takes part.",
      'What the model learns. Everybody who gets the model can study it.',
      'Timing. The duration of a task can show how many examples were trained on, or were misclassified.',
      ...(own === null ? [] : ['That you use own examples. The server can tell from the files that this page loads.']),
    ],
  };
}

const ownExamples = (own: string): string =>
  `Your ${own} and their labels stay in this browser. At most once per round, the tab trains on them and sends the change ` +
  'to the model. For the rest of the round, it trains on examples from the server.';

/** Return the least that a person must know before the tab trains on their examples. `explain` has the rest. */
export const ownRisk = (terms: Terms | null, own: string): string =>
  terms === null
    ? `Your ${own} stay here. The server gets an update, which can reveal them.`
    : `Your ${own} stay here. The server gets a masked update. Read below who can unmask it.`;

/** Return what holds if at least one outside helper is honest. */
function promises(terms: Terms, own: string | null): readonly string[] {
  const { min_users, noise, max_staleness } = terms;
  const helpers = helperNames(outsideHelpers(terms).map(({ name }) => name));
  const withNoise = noise > 0 ? ', with noise' : '';
  const withoutNoise = noise > 0 ? ' without noise' : '';
  let assumptions =
    'This assumes that the page does what it says and that the other users are real. Whoever serves the page controls ' +
    'its code, and the operator controls the users.';
  if (own !== null) {
    assumptions += " The operator can compute simulated users' updates, so among them only the noise hides yours.";
  }
  const paragraphs = [
    `Your update is masked on this device. The operator gets only the sum of at least ${min_users} updates${withNoise}. ` +
      `The operator and ${helpers} would have to work together to see yours${withoutNoise}.`,
    aboutNoise(terms, own),
    assumptions,
  ];
  // Only an asynchronous run allows stale updates, so the updates in one sum need not come from the same model.
  if (max_staleness > 0) {
    paragraphs.push(
      'This run is asynchronous. That protects less from a cheating operator, who can give you a model of your own.',
    );
  }
  return paragraphs;
}

/** Return the sentences about differential privacy. `updates` is the word that they use for the person's updates. */
export function aboutNoise(terms: Terms, own: string | null, updates = 'updates'): string {
  const { noise, max_participations } = terms;
  if (noise === 0) {
    return 'This run has no differential privacy. Examples can be rebuilt from a sum, and your update from the difference of two sums.';
  }
  // ε compares the person's update with an alternative. That is normally an update of zeros, at most 1 clip norm away.
  // Own examples take the place of another user's, so the alternative is another update, up to 2 clip norms away.
  const epsilon = epsilonOf(terms, own === null ? 1 : 2);
  const alternative = own === null ? 'updates of zeros' : `other ${own}`;
  const compared = `δ = ${DEFAULT_DELTA}, compared with ${alternative}`;
  if (epsilon <= LARGEST_USEFUL_EPSILON) {
    const figures = `ε = ${epsilon} for the whole run, ${compared}`;
    return `The noise limits what the models reveal about your ${updates} (${figures}). A smaller ε is more private.`;
  }
  const weak = `too weak for a formal promise (ε = ${Math.ceil(epsilon)}, ${compared}).`;
  // A cheating operator can send the same model in all k rounds and average the sums, which divides the noise by √k.
  const averagedNoise = noise / Math.sqrt(max_participations);
  if (averagedNoise >= TRIED_NOISE) return `The noise stopped the reconstructions that we tried. It is ${weak}`;
  return `The noise is ${weak} The operator may be able to rebuild examples from the sums.`;
}

const helperNames = (names: readonly string[]): string =>
  `the ${names.length === 1 ? 'helper' : 'helpers'} ${NAMES.format(names)}`;
