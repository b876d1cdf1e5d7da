/**
 * Chooses the options that the form offers for reading uploaded data, such as the label column or the decimal sign.
 * They depend on the summary that the gateway returns after reading the data. If the data are ambiguous, the gateway
 * returns a question that names the deciding option. options.tsx draws the fields.
 *
 * In the summary of a table, `label` and `user` name the columns with the prediction target and with each row's owner.
 * `columns` are the model's inputs, and `left_out` the unused ones. `quantity` is null unless the label is a number to
 * estimate.
 */
import { type DataSummary, SMALL_MODEL } from '../../schemas/generated/uploads';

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

/** Labels and help of the options. A question can be about any of them. */
const TEXTS: Readonly<Record<string, readonly [string, string]>> = {
  label: ['Predicted column', 'The model learns to predict this column from the others.'],
  predict: ['Predict as', 'One of several classes, or a number.'],
  user: ['Column with users', 'The rows of one person or place train together, as on their own device.'],
  split: ['Test set', 'A model does better for users that it has trained on than for new ones.'],
  text: ['Column with texts', 'The model learns to classify these texts.'],
  classes_from: ['Classes', 'The folders whose names are the classes.'],
  classes: ['Your own classes', 'Names with commas, such as apple, leek, onion. A model finds them in the photos.'],
  decimal: ['Decimal sign', 'The sign before the decimals of a number.'],
  dates: ['Order of dates', 'Whether 05/01/2024 is in January or in May.'],
  last_year: ['Latest year', 'The latest possible year of dates such as 15/03/40.'],
  encoding: ['Encoding', 'How the file stores letters. Change this if accents are wrong.'],
  read_as: ['Read as', 'A table with rows, or a text that the model learns to continue.'],
  label_marks: ['Labels such as NA', 'A class like the others, or a missing label, whose row is skipped.'],
  sheet: ['Sheet', 'The sheet of the spreadsheet.'],
  model: [
    'Model',
    'A small one needs hundreds of photos, MobileNet about ten of each class. ViT-base knows 1,000 things.',
  ],
  labeller: ['Labels', 'Who says what each photo shows: the names of the folders, or another model.'],
};

/** Create the field of an option. Texts in `VALUES` take precedence over those in `choices`. */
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
  // The summary names a label column only if the examples are the rows of a table.
  const fields = summary.label === '' ? fieldsOfExamples(summary) : fieldsOfRows(summary);
  const split = fieldFor('split', [AUTOMATIC_CHOICE, ...asChoices(['by-user', 'within-users'])]);
  // Whole users can be held out only if the data name the owner of each example.
  return summary.owners > 0 ? [...fields, split] : fields;
}

function fieldsOfRows(summary: DataSummary): readonly OptionField[] {
  const { label, user, columns, left_out: leftOut, quantity, decimal } = summary;
  const otherNames = [...columns, ...leftOut].map(({ name }) => name);
  const names = [label, user, ...otherNames].filter((name) => name !== '');
  const allColumns = asChoices([...new Set(names)]);
  return [
    fieldFor('label', allColumns, { found: label }),
    fieldFor(
      'predict',
      [
        ['classes', 'classes'],
        ['quantity', 'a number'],
      ],
      { found: quantity === null ? 'classes' : 'quantity' },
    ),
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
    fieldFor(
      'dates',
      [AUTOMATIC_CHOICE, ['day-first', 'day first: 31/12/2024'], ['month-first', 'month first: 12/31/2024']],
      {
        more: true,
      },
    ),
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
  const levels = fieldFor('classes_from', [AUTOMATIC_CHOICE, ...LEVELS]);
  if (kind === 'texts' || kind === 'windows')
    return [levels, fieldFor('read_as', [AUTOMATIC_CHOICE, ['text', 'texts to continue']])];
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
