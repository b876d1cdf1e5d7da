/** Read dates as people and spreadsheets write them. Mirrors data/tables/notation.py. */

export const MS_PER_DAY = 86_400_000;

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
