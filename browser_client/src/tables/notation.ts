/** Read numbers and dates as people and spreadsheets write them. Mirrors data/tables/notation.py and dates.py. */

export const MS_PER_DAY = 86_400_000;

/** The notation of a table: its decimal sign, and whether 05/01/2024 is the 5th of January. */
export interface Notation {
  readonly decimal: '.' | ',';
  readonly dayFirst: boolean;
}

/** The notation of values that this page writes itself. Dates begin with the year. */
export const PLAIN: Notation = { decimal: '.', dayFirst: false };

const CURRENCY = '(?:[€$£¥]|EUR|USD|GBP|CHF)';
const BLANKS = ' \u00a0\u2009\u202f';

/** Return the pattern of a number. A number that begins with 0 and another digit is a code. */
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

/** Return the number that a cell contains, or null if it is not a finite number. */
export function numberOf(text: string, decimal: Notation['decimal']): number | null {
  const number = decimal === '.' && PROGRAM_NUMBER.test(text) ? Number(text) : localNumber(text, decimal);
  return number !== null && Math.abs(number) <= LARGEST_FLOAT32 ? number : null;
}

/** Return a cell without the unit before or behind its number. Cells with other units stay as they are. */
export function withoutUnit(cell: string, unit: string): string {
  if (!unit) return cell;
  const rest = cell.startsWith(unit) ? cell.slice(unit.length) : cell;
  return (rest.endsWith(unit) ? rest.slice(0, -unit.length) : rest).trim();
}

/** Return a text with a leading minus if it is negative in the notation of accountants: `(12.50)` or `12.50-`. */
function signed(text: string): string {
  if (text.endsWith('-') && /[.,]/.test(text)) return `-${text.slice(0, -1)}`;
  return text.startsWith('(') && text.endsWith(')') ? `-${text.slice(1, -1)}` : text;
}

function localNumber(text: string, decimal: Notation['decimal']): number | null {
  const groups = NUMBERS[decimal].exec(signed(text))?.groups;
  if (groups === undefined) return null;
  const whole = (groups['whole'] ?? '0').replaceAll(groups['group'] ?? ' ', '');
  return Number(groups['sign']!.replace('−', '-') + whole + groups['rest']!.replace(',', '.'));
}

const DATE =
  /^(?<first>\d{1,4}|[A-Za-z]{3,9})(?<sign>[-/.]|\.? )(?<second>\d{1,2}|[A-Za-z]{3,9})(?:[-/.]|,? )(?<third>\d{2,4})(?:(?:T|,? )(?<time>\d.*))?$/;
const MONTH = /^(\d{4})-(\d\d)$/;
const TIME =
  /^(?<hour>\d{1,2}):(?<minute>\d\d)(?::(?<second>\d\d(?:\.\d+)?))?(?: ?(?<half>[ap])m)?(?: ?(?<zone>Z|[-+]\d\d:?\d\d))?$/i;
const MONTHS = [
  'january',
  'february',
  'march',
  'april',
  'may',
  'june',
  'july',
  'august',
  'september',
  'october',
  'november',
  'december',
];

/** Return a date as days since 1970, with the time as a fraction, or null if the text is not a date. */
export function daysOf(text: string, dayFirst: boolean): number | null {
  const [, monthYear, monthAlone] = MONTH.exec(text) ?? [];
  if (monthYear !== undefined) return dayNumber(Number(monthYear), Number(monthAlone), 1);
  const groups = DATE.exec(text)?.groups;
  if (groups === undefined) return null;
  const { first, sign, second, third, time } = groups as Record<string, string>;
  const [year, month, day] = /^\d{4}$/.test(first!)
    ? [first!, second!, third!]
    : /^[A-Za-z]/.test(first!)
      ? [third!, first!, second!]
      : /^[A-Za-z]/.test(second!) || dayFirst || sign === '.'
        ? [third!, second!, first!]
        : [third!, first!, second!];
  const days = day.length > 2 ? null : dayNumber(yearOf(year), monthOf(month), Number(day));
  const fraction = time === undefined ? 0 : timeOfDay(time);
  return days === null || fraction === null ? null : days + fraction;
}

/** Return a year. Two digits mean 1969 to 2068, as in Python. */
function yearOf(text: string): number {
  const year = Number(text);
  if (text.length === 4) return year;
  return text.length === 2 ? year + (year < 69 ? 2000 : 1900) : NaN;
}

function monthOf(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  const name = text.toLowerCase();
  return 1 + MONTHS.findIndex((month) => month === name || month.slice(0, 3) === name);
}

/** Return the days since 1970, or null if the calendar has no such day. */
function dayNumber(year: number, month: number, day: number): number | null {
  const date = new Date(0);
  const time = date.setUTCFullYear(year, month - 1, day);
  return date.getUTCMonth() === month - 1 && date.getUTCDate() === day ? time / MS_PER_DAY : null;
}

/** Return a time like 2:30 pm as a fraction of a day in UTC, or null if it is not a time. */
function timeOfDay(text: string): number | null {
  const groups = TIME.exec(text)?.groups;
  if (groups === undefined) return null;
  const { hour, minute, second = '0', half, zone = 'Z' } = groups;
  const hours = half === undefined ? Number(hour) : (Number(hour) % 12) + (half.toLowerCase() === 'p' ? 12 : 0);
  if (hours > 23 || Number(minute) > 59 || Number(second) >= 60 || (half !== undefined && Number(hour) > 12))
    return null;
  const [, sign, zoneHours, zoneMinutes] = /^([-+])(\d\d):?(\d\d)$/.exec(zone) ?? ['', '+', '0', '0'];
  const offset = (sign === '-' ? -1 : 1) * (Number(zoneHours) * 60 + Number(zoneMinutes));
  return (hours * 60 + Number(minute) - offset) / 1440 + Number(second) / 86_400;
}

/** Return the decimal sign that the cells of a table show, `usual` if none does, or null if they contradict. */
export function findDecimal(cells: readonly string[], usual: Notation['decimal']): Notation['decimal'] | null {
  const signs = new Set<Notation['decimal']>();
  for (const cell of cells) {
    if (!/[.,]/.test(cell)) continue;
    const readings = (['.', ','] as const).filter((sign) => NUMBERS[sign].test(signed(cell)));
    if (readings.length === 1) signs.add(readings[0]!);
  }
  return signs.size === 2 ? null : ([...signs][0] ?? usual);
}

/** Return whether the day comes before the month in dates such as 13/05/2024. If no date shows it, return `usual`. */
export function findDayFirst(cells: readonly string[], usual: boolean): boolean {
  for (const cell of cells) {
    const [, first, second] = /^(\d{1,2})[-/](\d{1,2})[-/]/.exec(cell) ?? [];
    if (Math.max(Number(first), Number(second)) > 12) return Number(first) > 12;
  }
  return usual;
}

/** Return a date like 2024-05-31 in milliseconds since 1970. Years can have a sign and up to six digits. */
export function timeOf(date: string): number {
  const [, year, month, day] = /^(-?\d+)-(\d\d)-(\d\d)$/.exec(date)!;
  return new Date(0).setUTCFullYear(Number(year), Number(month) - 1, Number(day));
}
