/** Turns a key into a sentence, in the page's own words or else in English. */
import type { Phrase, Words } from '../api';

/** What fills the placeholders of a phrase, such as `{count}`. */
export type Values = Readonly<Record<string, string | number>>;

export const PLACEHOLDER = /\{(\w+)\}/g;
const BYTES_PER_MEGABYTE = 1e6;

export class Wording<Key extends string> {
  /**
   * `own` are the phrases that the page supplies, and `language` is theirs. It selects their plural forms, and the
   * format of numbers. `onEnglish` is called whenever a key is missing from them, so that the English phrase is used.
   */
  constructor(
    private readonly english: Readonly<Record<Key, Phrase>>,
    readonly own: Words = {},
    readonly language = 'en',
    private readonly onEnglish?: (key: string) => void,
  ) {}

  /** Return a phrase with its placeholders filled. The value `count` selects among plural forms. */
  readonly text = (key: Key, values: Values = {}): string =>
    this.#form(key, Number(values.count)).replace(PLACEHOLDER, (placeholder, name: string) => {
      const value = values[name] ?? placeholder;
      return typeof value === 'number' ? this.number(value) : value;
    });

  /** Return the page's word for a class, a column or a category, or else the name itself. A number is formatted. */
  name(name: string | number): string {
    if (typeof name === 'number') return this.number(name);
    const { names = {} } = this.own;
    return Object.hasOwn(names, name) ? names[name]! : name;
  }

  number(value: number, format: Intl.NumberFormatOptions = { maximumSignificantDigits: 10 }): string {
    return value.toLocaleString(this.language, format);
  }

  /** Return a size in whole megabytes, with the language's name for them. */
  size(bytes: number): string {
    return this.number(Math.round(bytes / BYTES_PER_MEGABYTE), { style: 'unit', unit: 'megabyte' });
  }

  /** Return the phrase of a key in the plural form for `count`, with its placeholders still unfilled. */
  #form(key: Key, count: number): string {
    const ownPhrase = this.own[key] as Phrase | undefined;
    if (ownPhrase === undefined) this.onEnglish?.(key);
    const phrase = ownPhrase ?? this.english[key];
    if (typeof phrase === 'string') return phrase;
    const rules = new Intl.PluralRules(ownPhrase ? this.language : 'en');
    return phrase[rules.select(count)] ?? phrase.other;
  }
}
