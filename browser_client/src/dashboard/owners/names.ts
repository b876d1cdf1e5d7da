/** Turns the names that a coordinator types, such as "Anna's shop", into names of sites. */

const MAX_LENGTH = 40;
/** Mirrors `SiteName` in bus/schemas/values.py. */
export const SITE_NAME = /^[A-Za-z0-9][\w-]{0,39}$/;
/** Latin letters that have no accent to take off. */
const PLAIN_LETTERS: Readonly<Record<string, string>> = { ß: 'ss', æ: 'ae', œ: 'oe', ø: 'o', ł: 'l', đ: 'd', ı: 'i' };

export interface OwnerNames {
  readonly names: readonly string[];
  /** Whether a name differs from what was typed. */
  readonly areChanged: boolean;
  readonly problem: string;
}

/** Read names that are each on a line, or have commas between them. */
export function ownerNames(text: string): OwnerNames {
  const typed = text
    .split(/[\n,]/)
    .map((entry) => entry.trim())
    .filter((entry) => entry !== '');
  const names = typed.map(siteName);
  return { names, areChanged: names.some((name, index) => name !== typed[index]), problem: problemOf(typed, names) };
}

/** Return a valid name as it is, and another like "annas-shop". The result is empty for other scripts than Latin. */
function siteName(typed: string): string {
  if (SITE_NAME.test(typed)) return typed;
  const plain = typed
    .normalize('NFKD')
    .toLowerCase()
    .replaceAll(/[\p{Mark}'’]/gu, '')
    .replaceAll(/\p{Letter}/gu, (letter) => PLAIN_LETTERS[letter] ?? letter);
  const words = plain.match(/[\p{Letter}\d]+/gu) ?? [];
  const name = words.join('-').slice(0, MAX_LENGTH).replace(/-$/, '');
  return SITE_NAME.test(name) ? name : '';
}

function problemOf(typed: readonly string[], names: readonly string[]): string {
  const unwritable = names.indexOf('');
  if (unwritable >= 0) return `write “${typed[unwritable]}” with the letters a to z, or with digits`;
  const repeated = names.find((name, index) => names.indexOf(name) < index);
  return repeated ? `two owners would be named “${repeated}”; give each a name of its own` : '';
}
