/** Tells the owner of a page about words that visitors would read in a broken or English form. */
import type { Phrase, Words } from '../api';
import { CONSENT_WORDS } from '../words/consent';
import * as ENGLISH from '../words/english';
import { PLACEHOLDER, Wording } from '../words/wording';
import { type Host, tellOwner } from './host';

/** Every sentence of a consent can use these. */
const CONSENT_PLACEHOLDERS = ['{owner}', '{examples}', '{server}'];

const placeholdersOf = (phrase: Words[string] = ''): string[] => JSON.stringify(phrase).match(PLACEHOLDER) ?? [];

/** Name each placeholder that nothing fills. */
export function checkPlaceholders(own: Words): void {
  const english: Record<string, Phrase> = Object.assign({}, ...Object.values(ENGLISH));
  for (const [key, phrase] of Object.entries(english)) {
    const filled = placeholdersOf(phrase);
    if (key in CONSENT_WORDS) filled.push(...CONSENT_PLACEHOLDERS);
    const unknown = placeholdersOf(own[key]).find((placeholder) => !filled.includes(placeholder));
    if (unknown) tellOwner(`"${key}" has no placeholder ${unknown}. In English it is ${JSON.stringify(phrase)}.`);
  }
}

/** Return the wording of a view. On a page in another language, it names each key that is shown in English. */
export function wordingFor<Key extends string>(
  { wording }: Host<never>,
  english: Readonly<Record<Key, Phrase>>,
): Wording<Key> {
  const isEnglish = new Intl.Locale(wording.language).language === 'en';
  const named = new Set<string>();
  return new Wording(english, wording.own, wording.language, (key) => {
    if (isEnglish || named.has(key)) return;
    named.add(key);
    tellOwner(`"${key}" is not translated: ${JSON.stringify(english[key as Key])}`);
  });
}
