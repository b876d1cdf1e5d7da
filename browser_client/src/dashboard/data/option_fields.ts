/**
 * Chooses the options that the form offers for reading uploaded data, such as the label column or the decimal sign.
 * They depend on the summary that the gateway returns after reading the data. If the data are ambiguous, the gateway
 * returns a question that names the deciding option. options.tsx draws the fields.
 *
 * In the summary of a table, `label` and `user` name the columns with the prediction target and with each row's owner.
 * `columns` are the model's inputs, and `left_out` the unused ones. `quantity` is null unless the label is a number to
 * estimate.
 */
import { type DataSummary, FIELD_CHOICES, FIELD_LABELS, SMALL_MODEL } from '../../schemas/generated/uploads';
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

export const asChoices = (names: readonly string[]): readonly (readonly [string, string])[] =>
  names.map((name) => [name, name]);
const AUTOMATIC_CHOICE = ['', 'automatic'] as const;

/** Texts of values, by the name of their option. Other values are shown as they are. */
const VALUES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  ...FIELD_CHOICES,
  model: {
    [SMALL_MODEL]: 'a small model',
    'timm/mobilenetv3_small_100.lamb_in1k': 'MobileNet, for few photos',
    'google/vit-base-patch16-224': 'ViT-base',
    'google/siglip2-base-patch16-224': 'SigLIP 2, the most accurate',
    'facebook/dinov2-small': 'DINOv2-small, a quarter of the size',
  },
  labeller: {
    truth: "the folders' names",
    'model:microsoft/resnet-50': 'microsoft/resnet-50',
    'model:timm/convnext_tiny.fb_in22k_ft_in1k': 'ConvNeXt-tiny',
    'model:google/siglip2-base-patch16-224': 'SigLIP 2, a download of 1.5 GB',
    openai: 'OpenAI API',
  },
};
const OTHER_MODEL = 'another model …';

const LABELS: Readonly<Record<string, string>> = {
  ...FIELD_LABELS,
  classes: 'Your own classes',
  model: 'Model',
  labeller: 'Labels',
};
const HELP: Readonly<Record<string, string>> = {
  label: 'The model learns to predict this column from the others.',
  predict: 'One of several classes, or a number.',
  user: 'The rows of one person or place train together, as on their own device.',
  split: 'A model does better for users that it has trained on than for new ones.',
  latest: 'A column with dates or times, or “row” for the order of the rows.',
  text: 'The model learns to classify these texts.',
  column: 'Names with commas.',
  without: 'Names of columns or folders, or patterns of files, with commas.',
  gap_code: 'With commas: -9 for all columns, or pressure=0 for one.',
  classes_from: 'The folders whose names are the classes.',
  classes: 'Names with commas, such as apple, leek, onion. A model finds them in the photos.',
  decimal: 'The sign before the decimals of a number.',
  dates: 'Whether 05/01/2024 is in January or in May.',
  last_year: 'The latest possible year of dates such as 15/03/40.',
  encoding: 'How the file stores letters. Change this if accents are wrong.',
  read_as: 'A table with rows, or a text that the model learns to continue.',
  label_marks: 'A class like the others, or a missing label, whose row is skipped.',
  sheet: 'The sheet of the spreadsheet.',
  speaker: 'A regular expression that finds the user in a line or a name: (.+)_ finds S10 in S10_3.',
  model: 'A small one needs hundreds of photos, MobileNet about ten of each class. ViT-base knows 1,000 things.',
  labeller: 'Who says what each photo shows: the names of the folders, or another model.',
};

/** Create the field of an option. Texts in `VALUES` take precedence over those in `choices`. */
const fieldFor = (
  name: string,
  choices: OptionField['choices'],
  rest: Partial<Pick<OptionField, 'found' | 'more'>> = {},
): OptionField => {
  return {
    name,
    label: LABELS[name] ?? name.replaceAll('_', ' '),
    help: HELP[name] ?? '',
    choices: choices.map(([value, text]) => [value, VALUES[name]?.[value] ?? text]),
    found: '',
    ...(name === 'model' && { other: OTHER_MODEL }),
    ...rest,
  };
};

/** Create the menu of an option with fixed values. */
const menuFor = (name: keyof typeof FIELD_CHOICES, rest: Pick<OptionField, 'more'> = {}): OptionField =>
  fieldFor(name, [AUTOMATIC_CHOICE, ...Object.entries(FIELD_CHOICES[name])], rest);

/** Return the options that fit these data, as far as they are known. */
export function fieldsFor(summary: DataSummary | null): readonly OptionField[] {
  if (summary === null) return [];
  // The summary names a label column only if the examples are the rows of a table.
  const fields = summary.label === '' ? fieldsOfExamples(summary) : fieldsOfRows(summary);
  // Whole users can be held out only if the data name the owner of each example.
  return summary.owners > 0 ? [...fields, menuFor('split')] : fields;
}

function fieldsOfRows(summary: DataSummary): readonly OptionField[] {
  const { label, user, columns, left_out: leftOut, quantity, decimal } = summary;
  const otherNames = [...columns, ...leftOut].map(({ name }) => name);
  const names = [label, user, ...otherNames].filter((name) => name !== '');
  const allColumns = asChoices([...new Set(names)]);
  return [
    fieldFor('label', allColumns, { found: label }),
    fieldFor('predict', Object.entries(FIELD_CHOICES.predict), { found: quantity === null ? 'classes' : 'quantity' }),
    fieldFor('user', [['', 'none: simulate users'], ...allColumns.filter(([name]) => name !== label)], { found: user }),
    fieldFor(
      'decimal',
      [
        ['', `automatic (${decimal})`],
        ['.', 'point: 1.5'],
        [',', 'comma: 1,5'],
      ],
      { more: true },
    ),
    menuFor('dates', { more: true }),
    fieldFor(
      'encoding',
      [AUTOMATIC_CHOICE, ...asChoices(['utf-8', 'cp1252', 'cp1250', 'cp1251', 'shift_jis', 'gb18030'])],
      {
        more: true,
      },
    ),
  ];
}

/** Return the options for images and texts, which may come from folders or from a table. */
function fieldsOfExamples({ kind, source_columns: names, photos }: DataSummary): readonly OptionField[] {
  const columns = [AUTOMATIC_CHOICE, ...asChoices(names)];
  // Only texts or images from a table have source columns. For folders, the folder names give the classes instead.
  if (names.length > 0) return ['label', 'text', 'user'].map((name) => fieldFor(name, columns));
  const levels = menuFor('classes_from');
  if (kind === 'texts' || kind === 'windows') return [levels, menuFor('read_as')];
  if (kind !== 'images') return [];
  // `photos` is set for photos that were uploaded in the dashboard. It lists the models and label sources on offer.
  if (photos === null) return [levels];
  // An earlier upload may have a labeller that is no longer proposed.
  const labellers = [...new Set([...photos.labellers, photos.labeller])];
  const classes = fieldFor('classes', []);
  const model = fieldFor('model', asChoices(photos.models), { found: photos.model });
  const labeller = fieldFor('labeller', asChoices(labellers), { found: photos.labeller });
  if (photos.has_own_classes) return [classes, { ...model, help: 'It gets a new head for your classes.' }, labeller];
  return [classes, model, labeller, levels];
}

/**
 * Return `fields` with the option that the gateway asks about, whose name is `asked` ('' without a question).
 * If that field exists already, the question's `choices` replace its own, unless the question has none.
 */
export function withAskedField(
  fields: readonly OptionField[],
  asked: string,
  choices: readonly string[],
): readonly OptionField[] {
  if (asked === '') return fields;
  const existing = fields.find(({ name }) => name === asked);
  const field = { ...fieldFor(asked, asChoices(choices)), more: existing?.more ?? false };
  if (existing === undefined) return [...fields, field];
  if (choices.length === 0) return fields;
  return fields.map((other) => (other === existing ? field : other));
}

/** Return `fields` with those that one of the `texts` names in quotes, and those that already have a value. */
export function withNamedFields(
  fields: readonly OptionField[],
  texts: readonly string[],
  options: Options,
): readonly OptionField[] {
  const isNamed = (label: string): boolean => texts.some((text) => text.includes(`“${label}”`));
  const added = Object.entries(FIELD_LABELS)
    .filter(([name, label]) => isNamed(label) || options[name] !== undefined)
    .filter(([name]) => !fields.some((field) => field.name === name))
    .map(([name]) => (name in FIELD_CHOICES ? menuFor(name as keyof typeof FIELD_CHOICES) : fieldFor(name, [])));
  // A field that a text names must not be folded away.
  return [...fields.map((field) => (isNamed(field.label) ? { ...field, more: false } : field)), ...added];
}
