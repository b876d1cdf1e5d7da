/** Warns in the console about the page's `own` words that visitors would see broken or untranslated. */
import type { Phrase, Words } from '../api';
import { CONSENT_WORDS } from '../words/consent';
import * as ENGLISH from '../words/english';
import { PLACEHOLDER, Wording } from '../words/wording';
import { type Host, tellDeveloper } from './host';

/** Every sentence of the consent form can use these, even if its English version does not. */
const CONSENT_PLACEHOLDERS = ['{owner}', '{examples}', '{server}'];

/** Return the placeholders in a phrase. Searching its JSON covers all of its plural forms. */
const placeholdersOf = (phrase: Words[string] = ''): string[] => JSON.stringify(phrase).match(PLACEHOLDER) ?? [];

/** Warn about each phrase with a placeholder that the English phrase lacks, because the element would not fill it. */
export function checkPlaceholders(own: Words): void {
  // Each export of the English module is a group of phrases.
  const english: Record<string, Phrase> = Object.assign({}, ...Object.values(ENGLISH));
  for (const [key, phrase] of Object.entries(english)) {
    const filled = placeholdersOf(phrase);
    if (key in CONSENT_WORDS) filled.push(...CONSENT_PLACEHOLDERS);
    const unknown = placeholdersOf(own[key]).find((placeholder) => !filled.includes(placeholder));
    if (unknown) tellDeveloper(`"${key}" has no placeholder ${unknown}. In English it is ${JSON.stringify(phrase)}.`);
  }
}

/** Return the wording of a view. Unless the page is in English, it warns once for each key that is not translated. */
export function wordingFor<Key extends string>(
  { wording }: Host<never>,
  english: Readonly<Record<Key, Phrase>>,
): Wording<Key> {
  const isEnglish = new Intl.Locale(wording.language).language === 'en';
  const warnedKeys = new Set<string>();
  return new Wording(english, wording.own, wording.language, (key) => {
    if (isEnglish || warnedKeys.has(key)) return;
    warnedKeys.add(key);
    tellDeveloper(`"${key}" is not translated: ${JSON.stringify(english[key as Key])}`);
  });
}
