/**
 * The options with which a person corrects how uploaded data are read. A question of the gateway appears at the option
 * that answers it.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { type DataProblem, type DataSummary, NOT_WANTED, SMALL_MODEL } from '../../schemas/generated/uploads';
import { Card, ExternalText } from '../parts/elements';
import { Table } from '../parts/tables';
import type { Options } from './upload';

export interface OptionField {
  /** Name of the option in the gateway. */
  readonly name: string;
  readonly label: string;
  readonly help: string;
  /** Values with their texts. An empty value leaves the choice to the gateway. */
  readonly choices: readonly (readonly [string, string])[];
  /** The value that the gateway has chosen by itself, if it is one of `choices`. */
  readonly found: string;
  /** True for options that few people need. */
  readonly more?: boolean;
  /** If other values than `choices` are possible: the text of the choice to type one. */
  readonly other?: string;
}

export const same = (names: readonly string[]): readonly (readonly [string, string])[] =>
  names.map((name) => [name, name]);
const AUTOMATIC_CHOICE = ['', 'automatic'] as const;

/** Levels of folders whose names can be the classes of images or texts. */
const LEVELS = [
  ['1', 'the outer folders'],
  ['2', 'the folders in them'],
  ['3', 'one level deeper'],
  ['1+2', 'the outer folders with those in them'],
] as const;

/** Texts of values, by the name of their option. Other values are shown as they are. */
const VALUES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  classes_from: Object.fromEntries(LEVELS),
  split: { 'by-user': 'whole users', 'within-users': 'examples of every user' },
  model: {
    [SMALL_MODEL]: 'a small model',
    'timm/mobilenetv3_small_100.lamb_in1k': 'MobileNet, for few photos',
    'google/vit-base-patch16-224': 'ViT-base',
  },
  labeller: {
    truth: "the folders' names",
    'model:microsoft/resnet-50': 'microsoft/resnet-50',
    openai: 'OpenAI API',
  },
};
const OTHER_MODEL = 'another model …';

/** Labels and help of the options. A question can be about any of them. */
const TEXTS: Readonly<Record<string, readonly [string, string]>> = {
  label: ['Predicted column', 'The model learns to predict this column from the others.'],
  predict: ['Predict as', 'One of several classes, or an amount.'],
  user: ['Column with users', 'The rows of one person or place train together, as on their own device.'],
  split: ['Held out', 'A model does better for users that it has trained on than for new ones.'],
  text: ['Column with texts', 'The model learns to classify these texts.'],
  classes_from: ['Classes', 'The folders whose names are the classes.'],
  decimal: ['Decimal sign', 'The sign before the decimals of a number.'],
  dates: ['Order of dates', 'Whether 05/01/2024 is in January or in May.'],
  gaps: ['Rows with gaps', 'Rows in which a number is missing.'],
  encoding: ['Encoding', 'How the file stores letters. Change this if accents are wrong.'],
  read_as: ['Read as', 'A table with rows, or a text that the model learns to continue.'],
  label_marks: ['Labels such as NA', 'A class like the others, or a gap in a row that is skipped.'],
  sheet: ['Sheet', 'The sheet of the spreadsheet.'],
  model: [
    'Model',
    'A small one needs hundreds of photos, MobileNet about ten of each class. ViT-base knows 1,000 things.',
  ],
  labeller: ['Labels', 'Who says what each photo shows: the names of the folders, or another model.'],
};

const fieldFor = (
  name: string,
  choices: OptionField['choices'],
  rest: Partial<Pick<OptionField, 'found' | 'more'>> = {},
): OptionField => {
  const [label, help] = TEXTS[name] ?? [name.replaceAll('_', ' '), ''];
  return {
    name,
    label,
    help,
    choices: choices.map(([value, text]) => [value, VALUES[name]?.[value] ?? text]),
    found: '',
    ...(name === 'model' && { other: OTHER_MODEL }),
    ...rest,
  };
};

/** Return the options that fit these data, as far as they are known. */
export function fieldsFor(summary: DataSummary | null): readonly OptionField[] {
  if (summary === null) return [];
  const fields = summary.label === '' ? fieldsOfExamples(summary) : fieldsOfRows(summary);
  const split = fieldFor('split', [AUTOMATIC_CHOICE, ...same(['by-user', 'within-users'])]);
  return summary.owners > 0 ? [...fields, split] : fields;
}

/** Return the options for the rows of a table. */
function fieldsOfRows(summary: DataSummary): readonly OptionField[] {
  const { label, user, columns, left_out: leftOut, quantity, decimal } = summary;
  const names = [label, user, ...[...columns, ...leftOut].map(({ name }) => name)].filter((name) => name !== '');
  const all = same([...new Set(names)]);
  return [
    fieldFor('label', all, { found: label }),
    fieldFor(
      'predict',
      [
        ['classes', 'classes'],
        ['quantity', 'a quantity'],
      ],
      { found: quantity === null ? 'classes' : 'quantity' },
    ),
    fieldFor('user', [['', 'none: simulate users'], ...all.filter(([name]) => name !== label)], { found: user }),
    fieldFor(
      'decimal',
      [
        ['', `automatic (${decimal})`],
        ['.', 'point: 1.5'],
        [',', 'comma: 1,5'],
      ],
      { more: true },
    ),
    fieldFor(
      'dates',
      [AUTOMATIC_CHOICE, ['day-first', 'day first: 31/12/2024'], ['month-first', 'month first: 12/31/2024']],
      {
        more: true,
      },
    ),
    fieldFor('gaps', [AUTOMATIC_CHOICE, ['skip', 'skip them'], ['fill', "fill in the column's mean"]], { more: true }),
    fieldFor('encoding', [AUTOMATIC_CHOICE, ...same(['utf-8', 'cp1252', 'cp1250', 'cp1251', 'shift_jis', 'gb18030'])], {
      more: true,
    }),
  ];
}

/** Return the options for images and texts, which may come from folders or from a table. */
function fieldsOfExamples({ kind, source_columns: names, photos }: DataSummary): readonly OptionField[] {
  const columns = [AUTOMATIC_CHOICE, ...same(names)];
  if (names.length > 0) return ['label', 'text', 'user'].map((name) => fieldFor(name, columns));
  const levels = fieldFor('classes_from', [AUTOMATIC_CHOICE, ...LEVELS]);
  if (kind === 'texts' || kind === 'windows')
    return [levels, fieldFor('read_as', [AUTOMATIC_CHOICE, ['text', 'texts to continue']])];
  if (kind !== 'images') return [];
  const choices = photos && [
    fieldFor('model', same(photos.models), { found: photos.model }),
    fieldFor('labeller', same(photos.labellers), { found: photos.labeller }),
  ];
  return [...(choices ?? []), levels];
}

/** Return the options with the one that a question is about, and the choices that the question names. */
export function asking(
  fields: readonly OptionField[],
  asked: string,
  choices: readonly string[],
): readonly OptionField[] {
  const known = fields.find(({ name }) => name === asked);
  if (asked === '' || (known !== undefined && choices.length === 0)) return fields;
  const field = { ...fieldFor(asked, same(choices)), more: known?.more ?? false };
  return known === undefined ? [...fields, field] : fields.map((other) => (other === known ? field : other));
}

/** Return the options with a new value. An empty one leaves the choice to the gateway. */
export function withOption(options: Options, name: string, value: string): Options {
  const { [name]: _, ...others } = options;
  // With another label, other columns are useful.
  if (name === 'label') delete (others as Record<string, unknown>).column;
  // The field for the split is hidden without users, so its value could not be reset.
  if (name === 'user') delete (others as Record<string, unknown>).split;
  return value === '' ? others : { ...others, [name]: value };
}

/** Return the options with the arguments of `fedbus data prepare` that a finding advises. */
export function withArguments(options: Options, [flag, ...rest]: readonly string[]): Options {
  if (flag === undefined) return options;
  const name = flag.slice(2).replaceAll('-', '_');
  if (name === 'distinct') return withArguments({ ...options, [name]: true }, rest);
  const value = rest.shift()!;
  // An upload has a fixed fraction. Its own parts are merged as soon as an option says how to divide it.
  if (name === 'held_out') return withArguments(options.latest ? options : { ...options, split: 'by-user' }, rest);
  const others = (list: string): string[] => ((options[list] ?? []) as string[]).filter((each) => each !== value);
  const next = { ...withOption(options, name, value) };
  if (['without', 'gap_code', 'column'].includes(name)) next[name] = [...others(name), value];
  if (next.column && ['without', 'user'].includes(name)) next.column = others('column');
  return withArguments(next, rest);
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

/** Value of the choice to type another value. No option has it. */
const OTHER_VALUE = '…';

export function DataOptions(props: {
  summary: DataSummary | null;
  problem: DataProblem | null;
  options: Options;
  onChange: (options: Options) => void;
}): JSX.Element | null {
  const { summary, problem, options, onChange } = props;
  const question = problem !== null && problem.option !== '' ? problem : null;
  const asked = question?.option.replaceAll('-', '_') ?? '';
  const fields = asking(fieldsFor(summary), asked, question?.choices ?? []);
  if (fields.length === 0) return null;
  const option = (shown: OptionField): JSX.Element => (
    <Option
      key={shown.name}
      field={shown}
      question={shown.name === asked ? question : null}
      value={String(options[shown.name] ?? shown.found)}
      onChange={(value) => onChange(withOption(options, shown.name, value))}
    />
  );
  const more = fields.filter(({ more }) => more);
  return (
    <>
      <div class="fields">{fields.filter(({ more }) => !more).map(option)}</div>
      {more.length > 0 && (
        <details open={more.some(({ name }) => name === asked || options[name] !== undefined)}>
          <summary>How the file is read</summary>
          <div class="fields">{more.map(option)}</div>
        </details>
      )}
    </>
  );
}

function Option(props: {
  field: OptionField;
  question: DataProblem | null;
  value: string;
  onChange: (value: string) => void;
}): JSX.Element {
  const { field, question, value, onChange } = props;
  const { other, choices } = field;
  const [isTyping, setTyping] = useState(false);
  const isOther = isTyping || (other !== undefined && value !== '' && !choices.some(([choice]) => choice === value));
  const id = `option-${field.name}`;
  const common = { id, 'aria-describedby': `about-${id}`, 'aria-invalid': question !== null };
  return (
    <div class="field">
      <label for={id}>{field.label}</label>
      {field.choices.length === 0 ? (
        <TextOption {...common} value={value} onChange={onChange} />
      ) : (
        <select
          {...common}
          value={isOther ? OTHER_VALUE : question === null ? value : ''}
          onChange={(event) => {
            const chosen = event.currentTarget.value;
            setTyping(chosen === OTHER_VALUE);
            if (chosen !== OTHER_VALUE) onChange(chosen);
          }}
        >
          {question !== null && <option value="">Choose …</option>}
          {field.choices.map(([choice, text]) => (
            <option key={choice} value={choice}>
              {text}
            </option>
          ))}
          {other !== undefined && <option value={OTHER_VALUE}>{other}</option>}
        </select>
      )}
      {isOther && (
        <TextOption
          id={`${id}-name`}
          aria-label={`${field.label}: name`}
          value={isTyping ? '' : value}
          onChange={onChange}
        />
      )}
      <small id={`about-${id}`} data-tone={question === null ? undefined : 'loss'}>
        {question === null ? field.help : <ExternalText>{question.message}</ExternalText>}
      </small>
    </div>
  );
}

/** A text that takes effect when the person leaves the field or presses Enter. */
function TextOption(props: {
  id: string;
  'aria-label'?: string;
  value: string;
  onChange: (value: string) => void;
}): JSX.Element {
  const { value, onChange, ...rest } = props;
  const [text, setText] = useState(value);
  return (
    <input
      {...rest}
      type="text"
      autocomplete="off"
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
      onChange={() => onChange(text.trim())}
    />
  );
}

/** The columns of a table. A checkbox takes each into the model's input or leaves it out. */
export function Columns(props: {
  summary: DataSummary;
  options: Options;
  onToggle: (column: string, isUsed: boolean) => void;
}): JSX.Element | null {
  const { summary, options, onToggle } = props;
  const used = usedColumns(options, summary);
  if (summary.columns.length + summary.left_out.length === 0) return null;
  const row = (name: string, type: string, content: string): JSX.Element => (
    <tr key={name} data-used={used.includes(name)}>
      <th scope="row">
        <label>
          <input
            type="checkbox"
            checked={used.includes(name)}
            onChange={(event) => onToggle(name, event.currentTarget.checked)}
          />{' '}
          <ExternalText>{name}</ExternalText>
        </label>
      </th>
      <td>{type}</td>
      <td>
        <ExternalText>{content}</ExternalText>
      </td>
    </tr>
  );
  return (
    <Card title="Columns" id="columns">
      <Table label="Columns" isTall class="inputs" head={['Input of the model', 'Type', 'Content']}>
        {summary.columns.map(({ name, type, content }) => row(name, type, content))}
        {summary.left_out.map(({ name, reason }) => row(name, 'left out', reason))}
      </Table>
    </Card>
  );
}
