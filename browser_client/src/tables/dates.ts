/** Read dates as people and spreadsheets write them. Mirrors data/tables/days.py. */

export const MS_PER_DAY = 86_400_000;

/** Three parts and an optional time, as in `2024-05-31T14:30`, `31.5.24` or `May 31, 2024`. */
const DATE =
  /^(?<first>\d{1,4}|[A-Za-z]{3,9})(?<sign>[-/.]|\.? )(?<second>\d{1,2}|[A-Za-z]{3,9})(?:[-/.]|,? )(?<third>\d{1,4})(?:(?:T|,? )(?<time>\d.*))?$/;
/** A date of Stata or SAS, as in `12jun2019`. */
const COMPACT = /^(\d{1,2})([A-Za-z]{3})(\d{2,4})(?:[: ](?=\d)|$)/;
/** A month without a day, as in `2024-05`. It stands for its first day. */
const YEAR_AND_MONTH = /^(\d{4})-(\d\d)$/;
const MONTH_NAME = /^[A-Za-z]/;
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

/**
 * Return a date as days since 1970, with the time as a fraction, or null if the text is not a date. `dayFirst` decides
 * whether 03/05/2024 is in May. With dots, as in 3.5.2024, the day is always before the month. A two-digit year lies
 * in the 100 years up to the day `last`, which is by default the end of 2068, as in Python.
 */
export function daysOf(text: string, dayFirst: boolean, last = ''): number | null {
  const [, monthYear, monthAlone] = YEAR_AND_MONTH.exec(text) ?? [];
  if (monthYear !== undefined) return dayNumber(Number(monthYear), Number(monthAlone), 1);
  const groups = DATE.exec(text.replace(COMPACT, '$1-$2-$3 ').trimEnd())?.groups;
  if (groups === undefined) return null;
  const { first, sign, second, third, time } = groups;
  // The default order is month, day, year, as in the United States.
  let month = first!;
  let day = second!;
  let year = third!;
  if (/^\d{4}$/.test(first!)) {
    year = first!;
    month = second!;
    day = third!;
  } else if (!MONTH_NAME.test(first!)) {
    const beginsWithDay = MONTH_NAME.test(second!) || dayFirst || sign === '.';
    if (beginsWithDay) {
      day = first!;
      month = second!;
    }
  }
  if (day.length > 2 || year.length < 2) return null;
  const days = dayNumber(yearOf(year, monthOf(month), Number(day), last || '2068-12-31'), monthOf(month), Number(day));
  const fraction = time === undefined ? 0 : timeOfDay(time);
  if (days === null || fraction === null) return null;
  return days + fraction;
}

/** Return a year, or NaN unless it has two or four digits. */
function yearOf(text: string, month: number, day: number, last: string): number {
  const year = Number(text);
  if (text.length === 4) return year;
  if (text.length !== 2) return NaN;
  const latest = Number(last.slice(0, 2)) * 100 + year;
  return Date.UTC(latest, month - 1, day) > timeOf(last) ? latest - 100 : latest;
}

/** Return the number of a month, or 0 for an unknown name. */
function monthOf(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  const name = text.toLowerCase();
  return 1 + MONTHS.findIndex((month) => month === name || month.slice(0, 3) === name);
}

/** Return the days since 1970, or null if the calendar has no such day. */
function dayNumber(year: number, month: number, day: number): number | null {
  const date = new Date(0);
  const time = date.setUTCFullYear(year, month - 1, day);
  // `Date` turns the 31st of April into the 1st of May.
  const exists = date.getUTCMonth() === month - 1 && date.getUTCDate() === day;
  return exists ? time / MS_PER_DAY : null;
}

/** Return a time like 2:30 pm as a fraction of a day in UTC, or null if it is not a time. */
function timeOfDay(text: string): number | null {
  const groups = TIME.exec(text)?.groups;
  if (groups === undefined) return null;
  const { hour, minute, second = '0', half, zone = 'Z' } = groups;
  let hours = Number(hour);
  if (half !== undefined) {
    if (hours > 12) return null;
    hours %= 12;
    if (half.toLowerCase() === 'p') hours += 12;
  }
  if (hours > 23 || Number(minute) > 59 || Number(second) >= 60) return null;
  // The zone `Z` does not match, and gets the offset of 0 minutes.
  const [, sign, zoneHours, zoneMinutes] = /^([-+])(\d\d):?(\d\d)$/.exec(zone) ?? ['', '+', '0', '0'];
  const offset = (sign === '-' ? -1 : 1) * (Number(zoneHours) * 60 + Number(zoneMinutes));
  return (hours * 60 + Number(minute) - offset) / 1440 + Number(second) / 86_400;
}

/** Return whether the day comes before the month in dates such as 13/05/2024. If no date shows it, return `usual`. */
export function findDayFirst(cells: readonly string[], usual: boolean): boolean {
  for (const cell of cells) {
    const [, first, second] = /^(\d{1,2})[-/](\d{1,2})[-/]/.exec(cell) ?? [];
    // A number above 12 must be the day. A cell that does not match gives NaN, and is skipped.
    if (Math.max(Number(first), Number(second)) > 12) return Number(first) > 12;
  }
  return usual;
}

/** Return a date like 2024-05-31 in milliseconds since 1970. Years can have a sign and up to six digits. */
export function timeOf(date: string): number {
  const [, year, month, day] = /^(-?\d+)-(\d\d)-(\d\d)$/.exec(date)!;
  return new Date(0).setUTCFullYear(Number(year), Number(month) - 1, Number(day));
}
