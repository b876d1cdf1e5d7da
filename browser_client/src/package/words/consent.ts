/** Selects the sentences of a visitor's consent that are true for a run. They depend on class sums and on masks. */
import { DEFAULT_DELTA, LARGEST_USEFUL_EPSILON, VISITOR_ROUNDS } from '../../schemas/generated/constants';
import type { ConsentFacts } from '../api';
import { CONSENT, CONSENT_TO_TRAIN, CONSENT_WITH_MASKS } from './english';
import type { Values, Wording } from './wording';

export const CONSENT_WORDS = { ...CONSENT, ...CONSENT_TO_TRAIN, ...CONSENT_WITH_MASKS };
type Key = keyof typeof CONSENT_WORDS;

export interface Consent {
  /** What a visitor must know. The other fields are the details. */
  readonly summary: string;
  /** The line that names the server, and introduces the list `sends`. */
  readonly sendsTo: string;
  readonly sends: readonly string[];
  readonly unprotected: readonly string[];
  /** What the browser stores, and for how long. */
  readonly keeps: string;
}

/** Return the texts of the consent form. `owner` is the name of the website's owner, as visitors know it. */
export function consentOf(facts: ConsentFacts, owner: string, wording: Wording<Key>): Consent {
  const values = { owner, ...valuesOf(facts, wording) };
  const text = (key: Key): string => {
    // `{examples}` stands for a noun such as "photos". Look it up only where it occurs, because a translation that
    // writes the noun into its sentences need not define it.
    return wording.text(key, values).replaceAll('{examples}', () => wording.text(facts.examples));
  };
  const sent: Key[] = [
    facts.hasClassSums ? 'sendsSums' : 'sendsChange',
    // The device also reports how well the model did. `sendsEncrypted` refers to the line above it, so keep the order.
    facts.masks ? 'sendsEncrypted' : 'sendsCounts',
    'sendsName',
    'sendsDevice',
  ];
  return {
    summary: text(summaryOf(facts)),
    sendsTo: text('sendsTo'),
    sends: sent.map(text),
    unprotected: risksOf(facts).map(text),
    keeps: text('keeps'),
  };
}

function summaryOf({ hasClassSums, masks }: ConsentFacts): Key {
  // `helpers` omits the server's own helper. If it is empty, the website's owner holds all keys, so the summary omits
  // the masks.
  const isHiddenFromOwner = masks !== null && masks.helpers.length > 0;
  if (hasClassSums) return isHiddenFromOwner ? 'consentMasked' : 'consentSums';
  // `epsilon` is null without noise. The only summary for masked weights promises noise, so the plain one applies then.
  return isHiddenFromOwner && masks.epsilon !== null ? 'consentNoise' : 'consentPlain';
}

/** Return the keys of the sentences about what remains unprotected. */
function risksOf({ hasClassSums, masks }: ConsentFacts): Key[] {
  // Without masks, the server can reconstruct examples, and the model can reveal them to other visitors.
  if (masks === null) return [hasClassSums ? 'riskSums' : 'riskChange', 'riskOthers'];
  // Class sums have no noise, and so no budget that would limit the rounds.
  const limit: Key[] = hasClassSums ? [] : ['roundLimit'];
  // `riskKeys` says that the server can decrypt an update alone, and `riskHelpers` that it needs the helpers for that.
  if (masks.helpers.length === 0) return ['riskKeys', 'riskTiming', ...limit];
  return ['riskHelpers', riskOfTotals(masks.epsilon), 'riskTiming', ...limit];
}

/**
 * Return the key of the sentence about what totals reveal. Without noise, a visitor may be alone in a class's total.
 */
function riskOfTotals(epsilon: number | null): Key {
  if (epsilon === null) return 'riskAlone';
  return epsilon <= LARGEST_USEFUL_EPSILON ? 'noise' : 'weakNoise';
}

/** Return the values for the sentences' placeholders. `uses` is the most updates that train on one example. */
function valuesOf({ server, masks }: ConsentFacts, wording: Wording<Key>): Values {
  const common = { server, uses: VISITOR_ROUNDS };
  if (masks === null) return common;
  return {
    ...common,
    visitors: masks.visitors,
    rounds: masks.rounds,
    helpers: new Intl.ListFormat(wording.language).format(masks.helpers),
    epsilon: masks.epsilon ?? Infinity,
    delta: DEFAULT_DELTA,
  };
}
