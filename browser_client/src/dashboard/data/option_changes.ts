/**
 * Applies a person's choices to the options with which the gateway reads uploaded data.
 *
 * The options are those of `fedbus data prepare`. The inputs of a model are given in one of two ways: `column` lists
 * all of them, or `without` lists the columns to leave out of the gateway's own choice. `user` names the column with
 * each row's owner. `split` and `latest` choose the rows that are held out for evaluation: by user, or the latest ones
 * in time.
 */

import { type DataSummary, NOT_WANTED } from '../../schemas/generated/uploads';
import type { Options } from './upload';

/** The options that can be given several times. */
const LIST_OPTIONS = ['without', 'gap_code', 'column'];

/** Return the gateway's name for an option of the command line, given without its leading dashes. */
export const optionOf = (flag: string): string => (flag === 'user-pattern' ? 'speaker' : flag.replaceAll('-', '_'));

/** Return the options with a new value. An empty one leaves the choice to the gateway. */
export function withOption(options: Options, name: string, value: string): Options {
  const { [name]: _, ...others } = options;
  // The inputs were chosen for the previous label, so the gateway chooses them again.
  if (name === 'label') delete (others as Record<string, unknown>).column;
  // The form hides the field `split` while there is no column of users, so nobody could remove an outdated value.
  if (name === 'user') delete (others as Record<string, unknown>).split;
  // Own classes have other models and labellers, and no level of folders. Editing their names keeps those choices.
  const hadClasses = options.classes !== undefined;
  if (name === 'classes' && (!hadClasses || value === '')) {
    for (const outdated of ['model', 'labeller', 'classes_from']) delete (others as Record<string, unknown>)[outdated];
  }
  return value === '' ? others : { ...others, [name]: value };
}

/** Return the options with the value of a field. One of the `LIST_OPTIONS` has commas between its values. */
export function withTyped(options: Options, name: string, value: string): Options {
  if (!LIST_OPTIONS.includes(name)) return withOption(options, name, value);
  const values = value.split(',').flatMap((item) => item.trim() || []);
  return values.length === 0 ? withOption(options, name, '') : { ...options, [name]: values };
}

/** Return the options with further arguments of `fedbus data prepare`, as a warning about the data advises them. */
export function withArguments(options: Options, [flag, ...rest]: readonly string[]): Options {
  if (flag === undefined) return options;
  const name = optionOf(flag.slice(2));
  const [value, ...later] = rest;
  return withArguments(withArgument(options, name, value!), later);
}

/** Return the options with one advised argument. A value of one of the `LIST_OPTIONS` is added to its list. */
function withArgument(options: Options, name: string, value: string): Options {
  // `--held-out FRACTION` is advised to merge a dataset's own training and test parts, and to divide them anew. Uploads
  // lack that option, because their fraction is fixed. But `latest` or `split` also makes the gateway merge the parts.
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
  // A column that is left out, or that names the users, cannot stay in an explicit list of inputs.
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
  // `NOT_WANTED` marks the columns that the summary's `without` has excluded. They count again unless it still does.
  const excludedEarlier = summary.left_out.filter(({ reason }) => reason === NOT_WANTED).map(({ name }) => name);
  return [...summary.columns.map(({ name }) => name), ...excludedEarlier].filter((name) => !without.includes(name));
}

/** Return the options with one more or one less column as input of the model. */
export function withColumn(options: Options, summary: DataSummary, column: string, isUsed: boolean): Options {
  const { without = [], column: chosen, ...others } = options;
  const excluded = without as readonly string[];
  if (chosen !== undefined || (isUsed && !excluded.includes(column))) {
    // `without` cannot bring back a column that the gateway has rejected by itself. That takes an explicit list of all
    // inputs in `column`, and once there is such a list, every change goes into it.
    const used = usedColumns(options, summary).filter((name) => name !== column);
    return { ...others, column: isUsed ? [...used, column] : used };
  }
  const next = isUsed ? excluded.filter((name) => name !== column) : [...excluded, column];
  return next.length === 0 ? others : { ...others, without: next };
}
