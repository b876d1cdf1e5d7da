/** Shows a model's input vectors as the table rows that they were made from, by undoing scaling and encoding. */
import type { Scaling, TableSchema } from '../schemas/generated/tables';
import { type Column, widthOf } from '../tables/encode';
import { MS_PER_DAY, timeOf } from '../tables/dates';
import { NONE } from './format';

/** How a run's examples were made from a table. Each part is null if it is unknown. */
export interface TableOrigin {
  readonly schema: TableSchema | null;
  readonly scaling: Scaling | null;
}
export const UNKNOWN_ORIGIN: TableOrigin = { schema: null, scaling: null };

/** A column to show. `format` returns its cell for the values of an example. */
export interface ShownColumn {
  readonly name: string;
  readonly format: (values: Float32Array) => string;
}

/** Decimals that are certainly exact in a standardised value, relative to the deviation. float32 has seven digits. */
const EXACT_DIGITS = 4;
/** Decimals of a number of days from which the time of day is exact enough to be shown. */
const TIME_DECIMALS = 4;
/** Numbers of an array to show in its cell. */
const MAX_NUMBERS = 3;
/** Digits to show of a value that was not standardised. The seventh digit of a float32 can be wrong. */
const UNSCALED_DIGITS = 6;
/** The most decimals of any value, which keeps `toFixed` within its range. */
const MAX_DECIMALS = 20;

/**
 * Return the columns of examples with `size` values. Without a schema, each value is a column. A schema or a scaling
 * for another number of values is ignored.
 */
export function shownColumns(size: number, { schema, scaling }: TableOrigin): readonly ShownColumn[] {
  const usableScaling = scaling?.mean.length === size ? scaling : null;
  const original = (values: Float32Array, index: number): Original => {
    if (usableScaling !== null) {
      return originalValue(values[index]!, usableScaling.mean[index]!, usableScaling.deviation[index]!);
    }
    return { value: Number(values[index]!.toPrecision(UNSCALED_DIGITS)), decimals: UNSCALED_DIGITS };
  };
  const widths = schema?.columns.map(widthOf) ?? [];
  if (schema === null || widths.reduce((sum, width) => sum + width, 0) !== size) {
    return Array.from({ length: size }, (_, index) => ({
      name: usableScaling?.columns[index] ?? `value ${index + 1}`,
      format: (values) => String(original(values, index).value),
    }));
  }
  let next = 0;
  return schema.columns.map((column, index) => {
    const first = next;
    next += widths[index]!;
    return {
      name: column.name,
      format: (values) =>
        formatCell(
          column,
          Array.from({ length: widths[index]! }, (_, offset) => original(values, first + offset)),
        ),
    };
  });
}

/** A value before its standardisation, and how many of its decimals float32 has preserved. */
interface Original {
  readonly value: number;
  readonly decimals: number;
}

/** Undo the standardisation, and round off float32's error. Each factor of ten in the deviation costs one decimal. */
function originalValue(value: number, mean: number, deviation: number): Original {
  const decimals = Math.max(0, Math.min(MAX_DECIMALS, EXACT_DIGITS - Math.floor(Math.log10(deviation))));
  return { value: Number((value * deviation + mean).toFixed(decimals)), decimals };
}

function formatCell(column: Column, values: readonly Original[]): string {
  const [{ value, decimals }] = values as [Original];
  switch (column.type) {
    case 'category': {
      // A category is one-hot encoded, with an extra last value for all other words. A missing cell has only zeros.
      const chosen = values.findIndex((indicator) => indicator.value > 0.5);
      return chosen < 0 ? NONE : (column.categories[chosen] ?? 'other');
    }
    case 'yes-no':
      // A missing cell was filled with a value between 0 and 1.
      if (value === 1) return 'yes';
      return value === 0 ? 'no' : NONE;
    case 'date':
      // The value counts the days since the date `column.first`.
      return formatDate(timeOf(column.first) + value * MS_PER_DAY, decimals >= TIME_DECIMALS);
    case 'number': {
      const numbers = values.slice(0, MAX_NUMBERS).map((original) => original.value);
      return numbers.join(', ') + (values.length > MAX_NUMBERS ? ', …' : '');
    }
  }
}

/** Format a date like 2024-05-31, and its time like 14:30 if it has one that is exact. */
function formatDate(time: number, isExact: boolean): string {
  const minute = new Date(Math.round(time / 60_000) * 60_000);
  // JavaScript has no dates beyond the year 275,760.
  if (Number.isNaN(minute.getTime())) return NONE;
  const [day, clock] = minute.toISOString().split('T') as [string, string];
  return isExact && !clock.startsWith('00:00') ? `${day} ${clock.slice(0, 5)}` : day;
}
