/** Lets a visitor type an example into `<fedbus-client>`: with a field for each column of a table, or as one line. */
import { type About, type Example, FedbusError, type Field } from '../client';
import type { FORMS } from '../words/english';
import type { Wording } from '../words/wording';
import { form, h } from './dom';

/**
 * Return the example in a line: a text, or a vector of as many numbers as the model takes (`shape[0]`). Throws
 * FedbusError, which names the line by `where`, if the numbers do not fit.
 */
export function parseLine(line: string, { input, shape }: About, where: string): Example {
  if (input === 'texts') return line;
  // `Number` would read an empty value as 0.
  const values = line.split(',').map((value) => Number(value.trim() || NaN));
  if (values.length === shape[0] && values.every(Number.isFinite)) return values;
  const wanted = shape[0] === 1 ? '1 number' : `${shape[0]} numbers with commas between them`;
  throw new FedbusError('examples', `${where} must have ${wanted}`, 'Correct the line.');
}

/**
 * Return the form for the model that `about` describes: with a field for each column, or with one line for a vector if
 * the columns are unknown. On submit, `onRow` receives a function that reads the example. That function can throw
 * FedbusError, which the caller can thus catch and show.
 */
export function rowForm(
  about: About,
  wording: Wording<keyof typeof FORMS | 'ask'>,
  onRow: (read: () => Example) => unknown,
): HTMLElement {
  const askButton = h('button', 'button primary ask', {}, wording.text('ask'));
  if (about.columns === undefined) {
    const name = wording.text('numbers');
    const line = h('textarea', 'field', { rows: 2, placeholder: name, ariaLabel: name, required: true });
    const readLine = (): Example => parseLine(line.value, about, 'the example');
    return form(() => onRow(readLine), line, askButton);
  }
  const cells = about.columns.map((column) => ({ ...column, field: cellField(column, wording) }));
  const read = (): Example => Object.fromEntries(cells.map(({ name, field }) => [name, field.value]));
  const labels = cells.map(({ name, unit, field }) => {
    const inUnit = unit && ` (${wording.name(unit)})`;
    return h('label', '', {}, wording.name(name) + inUnit, field);
  });
  return form(() => onRow(read), ...labels, askButton);
}

/**
 * Return the input for a column. The empty choice is a missing value, and "other" any category that the model lacks.
 */
function cellField(
  { type, required, choices }: Field,
  wording: Wording<'otherChoice'>,
): HTMLInputElement | HTMLSelectElement {
  if (type === 'number' || type === 'date') return h('input', 'field', { type, required, step: 'any' });
  const options = [...new Set(['', ...choices])].map((choice) => new Option(wording.name(choice) || '–', choice));
  if (type === 'category' && !choices.includes('other')) options.push(new Option(wording.text('otherChoice'), 'other'));
  return h('select', 'field', { required }, ...options);
}
