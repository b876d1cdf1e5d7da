/** Read numbers as people and spreadsheets write them. Mirrors data/tables/notation.py. */

/** The notation of a table: its decimal sign, and whether 05/01/2024 is the 5th of January. */
export interface Notation {
  readonly decimal: '.' | ',';
  readonly dayFirst: boolean;
}

/** The notation of values that this page writes itself. Dates begin with the year. */
export const PLAIN: Notation = { decimal: '.', dayFirst: false };

const CURRENCY = '(?:[€$£¥]|EUR|USD|GBP|CHF)';
const BLANKS = ' \u00a0\u2009\u202f';

/**
 * Return the pattern of a number such as `-€1,234.50` or `12 %`. `whole` has the digits before the decimal sign,
 * `group` their separator, and `rest` the fraction and exponent. Digits with a leading 0, as in the postcode 01234, are
 * an identifier and do not match. The lookahead demands at least one digit, since `whole` and `rest` can be empty.
 */
const numberPattern = (decimal: string, thousands: string): RegExp =>
  new RegExp(
    `^(?<sign>[-+−]?)\\s*${CURRENCY}?\\s*(?=[${decimal}]?\\d)` +
      `(?<whole>0|[1-9]\\d{0,2}(?<group>[${thousands}'’${BLANKS}])\\d{3}(?:\\k<group>\\d{3})*|[1-9]\\d*)?` +
      `(?<rest>(?:[${decimal}]\\d*)?(?:[eE][-+]?\\d+)?)\\s*(?:%|${CURRENCY})?$`,
    'u',
  );
const NUMBERS = { '.': numberPattern('.', ','), ',': numberPattern(',', '.') } as const;
const LARGEST_FLOAT32 = (2 - 2 ** -23) * 2 ** 127;

/** A number as programs write it. Digits that begin with 0 are a code, as in the postcode 01234. */
const PROGRAM_NUMBER = /^(?!0\d+$)[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?$/;

/**
 * Return the number that a cell contains, or null if it has none that fits into a float32, the input type of models.
 */
export function numberOf(text: string, decimal: Notation['decimal']): number | null {
  const isPlain = decimal === '.' && PROGRAM_NUMBER.test(text);
  const number = isPlain ? Number(text) : localNumber(text, decimal);
  if (number === null) return null;
  return Math.abs(number) <= LARGEST_FLOAT32 ? number : null;
}

/** Return `5` for a bound such as `<5`, and other cells as they are. Mirrors data/tables/marks.py. */
export const withoutBound = (cell: string): string => cell.replace(/^(?:[<>]=?|[≤≥])\s*(?=[-+]?[.,]?\d)/, '');

/** Return a cell without the unit before or behind its number. Cells with other units stay as they are. */
export function withoutUnit(cell: string, unit: string): string {
  if (!unit) return cell;
  const rest = cell.startsWith(unit) ? cell.slice(unit.length) : cell;
  return (rest.endsWith(unit) ? rest.slice(0, -unit.length) : rest).trim();
}

/**
 * Return a text with a leading minus if it is negative in the notation of accountants: `(12.50)` or `12.50-`. A
 * trailing minus counts only in a text with a point or a comma.
 */
function signed(text: string): string {
  if (text.endsWith('-') && /[.,]/.test(text)) return `-${text.slice(0, -1)}`;
  if (text.startsWith('(') && text.endsWith(')')) return `-${text.slice(1, -1)}`;
  return text;
}

/** Parse a number that may have a currency, a percent sign or separators of thousands. `12 %` gives 12. */
function localNumber(text: string, decimal: Notation['decimal']): number | null {
  const groups = NUMBERS[decimal].exec(signed(text))?.groups;
  if (groups === undefined) return null;
  const { sign, whole = '0', group = ' ', rest } = groups;
  return Number(sign!.replace('−', '-') + whole.replaceAll(group, '') + rest!.replace(',', '.'));
}

/** Return the decimal sign that the cells of a table show, `usual` if none does, or null if they contradict. */
export function findDecimal(cells: readonly string[], usual: Notation['decimal']): Notation['decimal'] | null {
  const signs = new Set<Notation['decimal']>();
  for (const cell of cells) {
    if (!/[.,]/.test(cell)) continue;
    // A cell such as `1,234` is valid with either sign, so it shows nothing.
    const readings = (['.', ','] as const).filter((sign) => NUMBERS[sign].test(signed(cell)));
    if (readings.length === 1) signs.add(readings[0]!);
  }
  if (signs.size === 2) return null;
  return [...signs][0] ?? usual;
}
