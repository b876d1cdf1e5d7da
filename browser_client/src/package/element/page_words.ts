/**
 * Reads the words with which a page's developer replaces the English phrases of `<fedbus-client>`. They are a JSON
 * object with a phrase for each key. An invalid entry is skipped, and `tellDeveloper` warns about it in the console.
 */
import type { Words } from '../api';
import { FRONT } from '../words/english';
import { Wording } from '../words/wording';
import { tellDeveloper } from './host';

/** The keys of all words, with spaces between them. The build fills this in, so that no sentence has to be loaded. */
declare const WORD_KEYS: string;

/**
 * Return the wording for JSON texts, of which later ones win. `FRONT` has the English defaults that the element needs
 * at first. The page's `language` applies only if it has given words, because all phrases are English otherwise.
 */
export function wordingOf(sources: readonly string[], language: string): Wording<keyof typeof FRONT> {
  const entries = sources.flatMap(entriesOf).filter(isUsable);
  const own = Object.fromEntries(entries) as Words;
  return new Wording(FRONT, own, entries.length > 0 ? usableLanguage(language) : 'en');
}

function entriesOf(json: string): [string, unknown][] {
  try {
    return Object.entries(JSON.parse(json));
  } catch (error) {
    tellDeveloper(`the words must be a JSON object (${error}).`);
    return [];
  }
}

function isUsable([key, value]: [string, unknown]): boolean {
  const mistake = mistakeIn(key, value);
  if (mistake) tellDeveloper(`"${key}" ${mistake}. See "All words" in the README of fedbus-client.`);
  return !mistake;
}

/** Return what is wrong with an entry, as the rest of a sentence after its key, or null if it is valid. */
function mistakeIn(key: string, value: unknown): string | null {
  const hasTexts = value instanceof Object && Object.values(value).every((text) => typeof text === 'string');
  // `names` is not a phrase. It maps the model's names, such as those of classes, to the words to show for them.
  if (key === 'names') return hasTexts ? null : 'must have a text for each name';
  if (!WORD_KEYS.split(' ').includes(key)) return 'is not the key of a word';
  // Plural forms have the keys of `Intl.PluralRules`, of which `other` is the fallback.
  const isPhrase = typeof value === 'string' || (hasTexts && 'other' in value);
  return isPhrase ? null : 'must be a text, or plural forms that include "other"';
}

function usableLanguage(language: string): string {
  try {
    return new Intl.Locale(language).toString();
  } catch {
    tellDeveloper(`lang="${language}" is not a language tag such as "pt-BR".`);
    return 'en';
  }
}
