/**
 * Applies a person's choices to the options with which the gateway reads uploaded data.
 *
 * The options are those of `fedbus data prepare`. The inputs of a model are given in one of two ways: `column` lists
 * all of them, or `without` lists the columns to leave out of the gateway's own choice.
 */

import { type DataSummary, NOT_WANTED } from '../../schemas/generated/uploads';
import type { Options } from './upload';

/** The options that can be given several times. */
const LIST_OPTIONS = ['without', 'gap_code', 'column'];

/** Return the options with a new value. An empty one leaves the choice to the gateway. */
export function withOption(options: Options, name: string, value: string): Options {
  const { [name]: _, ...others } = options;
  // With another label, other columns are useful.
  if (name === 'label') delete (others as Record<string, unknown>).column;
  // The field for the split is hidden without users, so its value could not be reset.
  if (name === 'user') delete (others as Record<string, unknown>).split;
  return value === '' ? others : { ...others, [name]: value };
}

/** Return the options with further arguments of `fedbus data prepare`, as a warning about the data advises them. */
export function withArguments(options: Options, [flag, ...rest]: readonly string[]): Options {
  if (flag === undefined) return options;
  const name = flag.slice(2).replaceAll('-', '_');
  if (name === 'distinct') return withArguments({ ...options, [name]: true }, rest);
  const [value, ...later] = rest;
  return withArguments(withArgument(options, name, value!), later);
}

function withArgument(options: Options, name: string, value: string): Options {
  // An upload has a fixed fraction. Its own parts are merged as soon as an option says how to divide it.
  if (name === 'held_out') return options.latest ? options : { ...options, split: 'by-user' };
  const othersIn = (list: string): string[] => {
    const items = (options[list] ?? []) as string[];
    return items.filter((item) => item !== value);
  };
  const next = { ...withOption(options, name, value) };
  if (LIST_OPTIONS.includes(name)) {
    const others = othersIn(name);
    next[name] = others.concat(value);
  }
  const removesInput = name === 'without' || name === 'user';
  if (next.column && removesInput) next.column = othersIn('column');
  return next;
}

/**
 * Return the columns that the model gets with these options. The summary may be that of earlier options, while the
 * gateway prepares the data again.
 */
export function usedColumns(options: Options, summary: DataSummary): readonly string[] {
  if (options.column !== undefined) return options.column as readonly string[];
  const without = (options.without ?? []) as readonly string[];
  // A column that was just taken back is still among those that were left out.
  const back = summary.left_out.filter(({ reason }) => reason === NOT_WANTED).map(({ name }) => name);
  return [...summary.columns.map(({ name }) => name), ...back].filter((name) => !without.includes(name));
}

/** Return the options with one more or one less column as input of the model. */
export function withColumn(options: Options, summary: DataSummary, column: string, isUsed: boolean): Options {
  const { without = [], column: chosen, ...others } = options;
  const left = without as readonly string[];
  if (chosen !== undefined || (isUsed && !left.includes(column))) {
    // The gateway takes a column that it has left out by itself only if all columns are named.
    const used = usedColumns(options, summary).filter((name) => name !== column);
    return { ...others, column: isUsed ? [...used, column] : used };
  }
  const next = isUsed ? left.filter((name) => name !== column) : [...left, column];
  return next.length === 0 ? others : { ...others, without: next };
}
