/** Reads the words that a page gives to the element. A mistake costs only the phrase that has it. */
import type { Words } from '../api';
import { FRONT } from '../words/english';
import { Wording } from '../words/wording';
import { tellOwner } from './host';

/** The keys of all words, with spaces between them. The build fills this in, so that no sentence has to be loaded. */
declare const WORD_KEYS: string;

/** Return the wording for JSON texts, of which later ones win. `language` is that of the page. */
export function wordingOf(sources: readonly string[], language: string): Wording<keyof typeof FRONT> {
  const entries = sources.flatMap(entriesOf).filter(isUsable);
  const own = Object.fromEntries(entries) as Words;
  return new Wording(FRONT, own, entries.length > 0 ? usableLanguage(language) : 'en');
}

function entriesOf(json: string): [string, unknown][] {
  try {
    return Object.entries(JSON.parse(json));
  } catch (error) {
    tellOwner(`the words must be a JSON object (${error}).`);
    return [];
  }
}

function isUsable([key, value]: [string, unknown]): boolean {
  const mistake = mistakeIn(key, value);
  if (mistake) tellOwner(`"${key}" ${mistake}. See "All words" in the README of fedbus-client.`);
  return !mistake;
}

function mistakeIn(key: string, value: unknown): string | null {
  const hasTexts = value instanceof Object && Object.values(value).every((text) => typeof text === 'string');
  if (key === 'names') return hasTexts ? null : 'must have a text for each name';
  if (!WORD_KEYS.split(' ').includes(key)) return 'is not the key of a word';
  const isPhrase = typeof value === 'string' || (hasTexts && 'other' in value);
  return isPhrase ? null : 'must be a text, or plural forms that include "other"';
}

function usableLanguage(language: string): string {
  try {
    return new Intl.Locale(language).toString();
  } catch {
    tellOwner(`lang="${language}" is not a language tag such as "pt-BR".`);
    return 'en';
  }
}
