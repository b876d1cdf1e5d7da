/** Formats plain values as short texts: numbers and their changes, times, sizes, counted nouns and lists. */

/** Shown in place of an unknown value. */
export const NONE = '–';

export const percent = (fraction: number | null, digits = 0): string =>
  fraction === null ? NONE : `${rounded(100 * fraction, digits)}%`;

/** Round halves to the even digit as Python does, so that dashboard and terminal show the same numbers. */
function rounded(value: number, digits: number): string {
  const scaled = value * 10 ** digits;
  // The scaling can round a value to a half that was none. The true halves that a float can represent, such as 2.5 or
  // 0.75, have one more binary digit than the decimals that are kept.
  const isHalf = Number.isInteger(2 ** (digits + 1) * value) && Math.abs(scaled % 1) === 0.5;
  if (!isHalf) return value.toFixed(digits);
  const even = 2 * Math.round(scaled / 2);
  return (even / 10 ** digits).toFixed(digits);
}

export const toDecimals = (value: number | null, digits: number): string =>
  value === null ? NONE : rounded(value, digits);

/** Format a number with three significant digits, because it may be far below 1: "0.00002". */
export const toSignificant = (value: number): string => String(Number(value.toPrecision(3)));

/** Format a number with separators of thousands. */
export const counted = (count: number): string => count.toLocaleString('en');

/** Return the form of a noun that fits a count. `nouns` is a plural that ends in "s". */
export const nounFor = (count: number, nouns: string): string => (count === 1 ? nouns.replace(/s$/, '') : nouns);

/** Format a count with its noun: "1 round", "2 rounds". */
export const quantity = (count: number, nouns: string): string => `${counted(count)} ${nounFor(count, nouns)}`;

export const capital = (name: string): string => name.charAt(0).toUpperCase() + name.slice(1);

/** Write a message of the gateway as a sentence, with a capital and a full stop. */
export const asSentence = (message: string): string => `${capital(message)}${/[.!?]$/.test(message) ? '' : '.'}`;

/** The most names to list where they share one line with other text. */
export const NAMES_IN_A_LINE = 3;

/** List the first `most` names: "a, b and 3 more". `count` is the number of all names, if `names` is only a part. */
export const shortList = (names: readonly string[], most = 12, count = names.length): string =>
  names.slice(0, most).join(', ') + (count > most ? ` and ${counted(count - most)} more` : '');

/** Shared, because creating a DateTimeFormat takes longer than using it. */
const TIME_OF_DAY = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const DAY = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short' });
export const clockTime = (time: string): string => TIME_OF_DAY.format(new Date(time));

const MINUTE_OF_DAY = new Intl.DateTimeFormat('en-GB', { timeStyle: 'short' });
/** Format a time of a run that lasts for weeks: "23 Dec, 14:03". */
export const dayAndTime = (time: string): string =>
  `${DAY.format(new Date(time))}, ${MINUTE_OF_DAY.format(new Date(time))}`;

/** Format a time of a run that began at `start`. On a later day, it has the date: "23 Dec, 14:03:05". */
export function runTime(time: string, start: string): string {
  const day = DAY.format(new Date(time));
  return day === DAY.format(new Date(start)) ? clockTime(time) : `${day}, ${clockTime(time)}`;
}

/** Format a time with its date and milliseconds: "2026-12-22 14:03:05.123". Like all times, it is in local time. */
export function exactTime(time: string): string {
  const date = new Date(time);
  const local = new Date(date.getTime() - 60_000 * date.getTimezoneOffset());
  return local.toISOString().replace('T', ' ').slice(0, -1);
}

export function byteSize(bytes: number): string {
  if (bytes < 1e3) return quantity(bytes, 'bytes');
  if (bytes >= 1e9) return `${Number((bytes / 1e9).toFixed(1))} GB`;
  if (bytes < 1e4) return `${(bytes / 1e3).toFixed(1)} kB`;
  if (bytes < 1e6) return `${(bytes / 1e3).toFixed(0)} kB`;
  return `${(bytes / 1e6).toFixed(1)} MB`;
}

/** Format a change of accuracy, in percentage points, with its sign unless it rounds to zero. */
export function signedPoints(change: number): string {
  const size = rounded(Math.abs(change), 1);
  return Number(size) === 0 ? size : `${change > 0 ? '+' : '−'}${size}`;
}

/** Format a whole number with its sign, unless it is zero. */
export const signedCount = (count: number): string =>
  count === 0 ? '0' : `${count > 0 ? '+' : '−'}${Math.abs(count)}`;

/** Format two accuracies: "4% → 66%". With the number of examples, count the right ones instead: "0 → 2 of 2". */
export const changeText = (before: number, after: number, examples: number | null): string =>
  examples === null
    ? `${percent(before)} → ${percent(after)}`
    : `${Math.round(before * examples)} → ${Math.round(after * examples)} of ${examples}`;
