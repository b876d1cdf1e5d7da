/** A gallery of a user's examples, each with its label and the model's prediction. */
import type { ComponentChildren, JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { NOT_PREDICTED } from '../../schemas/generated/constants';
import type { Ref } from '../../schemas/generated/protocol';
import { wordFor } from '../../schemas/tokens';
import { parseTokenizer } from '../../texts/tokenizer';
import type { Exhibit } from '../../training/kind';
import { useModel } from '../context';
import { counted } from '../format';
import { useLoaded } from '../loading';
import { useTableOrigin, useTrueClasses } from '../run_objects';
import { shownColumns, type TableOrigin, UNKNOWN_ORIGIN } from '../units';
import { ExternalText } from './elements';
import { ImageCanvas } from './image_canvas';
import { Head } from './tables';

/** Examples shown at first. On a phone, more of them would push the rest of the view out of sight. */
const SHOWN_FIRST: Readonly<Record<Exhibit['type'], number>> = {
  images: 24,
  vectors: 24,
  rows: 12,
  windows: 12,
  texts: 12,
};
/** Columns of a table to show. Drawing hundreds of columns takes long, and a reader cannot compare them. */
const MAX_COLUMNS = 30;

interface Props {
  /** The run's name in dashboard URLs. */
  readonly run: string;
  /** The user whose examples these are. */
  readonly user: string;
  readonly exhibit: Exhibit;
  /** The model's `tokenizer.json`, if it has one. */
  readonly tokenizer: Ref | null;
  readonly classes: readonly string[];
  /** Class index of each example, or null if it has no label. */
  readonly labels: readonly (number | null)[];
  /**
   * Predicted class index of each example. While the model predicts, the list is shorter than `labels`. It is null if
   * the run does not reveal predictions.
   */
  readonly predictions: readonly number[] | null;
  /** False for a regression. Its estimates are not marked as right or wrong. */
  readonly hasClasses: boolean;
  /** Render more content for the example at an index. */
  readonly children?: (index: number) => ComponentChildren;
}

/** An example with the names of its label and of the predicted class. Null stands for an unknown one. */
interface Shown {
  readonly index: number;
  readonly label: string | null;
  /** The label that the run gave the example on purpose. `label` is then its true class. */
  readonly wrongLabel: string | null;
  /** Undefined if the run hides predictions. */
  readonly prediction: string | null | undefined;
  /** Whether the prediction is right. */
  readonly match: 'unknown' | 'yes' | 'no';
  /** What `children` has rendered for this example. */
  readonly more: ComponentChildren;
}

export function Gallery(props: Props): JSX.Element {
  const { run, user, classes, labels, predictions, hasClasses, children } = props;
  const exhibit = useReadable(run, props.tokenizer, props.exhibit);
  const [showsAll, setShowsAll] = useState(false);
  const { value } = useTableOrigin('rows' in exhibit ? run : null);
  const origin = value ?? UNKNOWN_ORIGIN;
  const first = SHOWN_FIRST[exhibit.type];
  const name = (index: number | null): string | null => {
    if (index === NOT_PREDICTED) return 'not predicted';
    return index === null ? null : classNameOf(classes, index, exhibit.type);
  };
  const trueClasses = useTrueClasses(run, user);
  const shown = labels.slice(0, showsAll ? labels.length : first).map((given, index): Shown => {
    const label = given === null ? null : (trueClasses[index] ?? given);
    const prediction = predictions?.[index] ?? null;
    let match: Shown['match'] = 'unknown';
    if (hasClasses && label !== null && prediction !== null) match = label === prediction ? 'yes' : 'no';
    return {
      index,
      label: name(label),
      wrongLabel: label === given ? null : name(given),
      prediction: predictions === null ? undefined : name(prediction),
      match,
      more: children?.(index),
    };
  });
  return (
    <>
      {isTable(exhibit, origin) ? (
        <RowTable rows={exhibit.rows} origin={origin} shown={shown} />
      ) : (
        <ol class="gallery" data-type={exhibit.type} aria-label="The user's examples">
          {shown.map((example) => (
            <Example key={example.index} exhibit={exhibit} {...example} />
          ))}
        </ol>
      )}
      {labels.length > first && (
        <button type="button" class="quiet" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? `Show the first ${first}` : `Show all ${counted(labels.length)}`}
        </button>
      )}
    </>
  );
}

type WithRows = Extract<ReadableExhibit, { rows: unknown }>;

/**
 * Return whether to show the examples as a table. `vectors` have a square length, and are presumed to be flattened
 * images. A schema with several columns shows that they are rows of a table after all.
 */
const isTable = (exhibit: ReadableExhibit, { schema }: TableOrigin): exhibit is WithRows =>
  exhibit.type === 'rows' || (exhibit.type === 'vectors' && schema !== null && schema.columns.length > 1);

function RowTable(props: { rows: WithRows['rows']; origin: TableOrigin; shown: readonly Shown[] }): JSX.Element {
  const { rows, origin, shown } = props;
  const columns = useMemo(() => shownColumns(rows.size, origin), [rows.size, origin]);
  const hasPredictions = shown[0]?.prediction !== undefined;
  const omitted = columns.length - MAX_COLUMNS;
  const head = [
    origin.schema?.label.name ?? 'label',
    hasPredictions && 'prediction',
    ...columns.slice(0, MAX_COLUMNS).map(({ name }) => ({ text: <ExternalText>{name}</ExternalText> })),
    omitted > 0 && `${counted(omitted)} more columns`,
  ];
  return (
    <div class="scroll">
      <table class="rows" aria-label="The user's examples">
        <Head columns={head} />
        <tbody>
          {shown.map((example) => {
            const values = rows.data.subarray(example.index * rows.size, (example.index + 1) * rows.size);
            return (
              <tr key={example.index} data-match={example.match}>
                <td>
                  <Label {...example} />
                </td>
                {hasPredictions && (
                  <td>
                    <Prediction {...example} /> {example.more}
                  </td>
                )}
                {columns.slice(0, MAX_COLUMNS).map(({ name, format }) => (
                  <td key={name}>
                    <ExternalText>{format(values)}</ExternalText>
                  </td>
                ))}
              </tr>
            );
          })}
        </tbody>
      </table>
    </div>
  );
}

function Example({ exhibit, ...example }: Shown & { exhibit: ReadableExhibit }): JSX.Element {
  const { index, more } = example;
  return (
    <li class="example" data-match={example.match}>
      {'texts' in exhibit && <p>{exhibit.texts[index]}</p>}
      {'pictures' in exhibit && <ImageCanvas images={exhibit.pictures} index={index} label={`example ${index + 1}`} />}
      <Label {...example} />
      <Prediction {...example} />
      {more}
    </li>
  );
}

const Label = ({ label, wrongLabel }: Shown): JSX.Element => (
  <>
    <span class="label">{label === null ? 'no label' : <ExternalText>{label}</ExternalText>}</span>
    {wrongLabel !== null && <WrongLabel name={wrongLabel} />}
  </>
);

/** The remark below the true class of an example to which the run gave another label. */
export const WrongLabel = ({ name }: { name: string }): JSX.Element => (
  <small class="wrong-label">
    labelled “<ExternalText>{name}</ExternalText>” on purpose
  </small>
);

const Prediction = ({ prediction }: Shown): JSX.Element | null =>
  prediction === undefined ? null : (
    <span class="prediction">{prediction === null ? '…' : <ExternalText>{prediction}</ExternalText>}</span>
  );

/**
 * Return the name of a class. For windows of a text, classes are tokens: a token is quoted, or described if it is
 * invisible.
 */
export function classNameOf(classes: readonly string[], index: number, type: Exhibit['type']): string {
  const name = classes[index] ?? `class ${index}`;
  return type === 'windows' ? (wordFor(name) ?? JSON.stringify(name)) : name;
}

/**
 * Largest tokenizer that is downloaded to show texts, in bytes. That of BERT has 0.5 MB. Those for many languages have
 * up to 17 MB, which is much for a phone.
 */
const MAX_TOKENIZER_BYTES = 3_000_000;

/** An exhibit without token ids. */
type ReadableExhibit = Exclude<Exhibit, { readonly tokens: unknown }>;

/**
 * Return the examples of a run with texts in place of token ids. `tokenizer` refers to the model's `tokenizer.json`. If
 * that is missing, too large or still loading, each text is described by its length.
 */
function useReadable(run: string, tokenizer: Ref | null, exhibit: Exhibit): ReadableExhibit {
  const dashboard = useModel();
  const isUseful = 'tokens' in exhibit && tokenizer !== null && tokenizer.size <= MAX_TOKENIZER_BYTES;
  const { value: decoder } = useLoaded(isUseful ? tokenizer.sha256 : null, async () => {
    const bytes = await dashboard.run(run).object(tokenizer!);
    return bytes && { toText: parseTokenizer(new TextDecoder().decode(bytes)) };
  });
  return useMemo(() => {
    if (!('tokens' in exhibit)) return exhibit;
    const describe = (ids: readonly number[]): string => `a text of ${counted(ids.length)} tokens`;
    return { type: 'texts', texts: exhibit.tokens.map(decoder?.toText ?? describe) };
  }, [exhibit, decoder]);
}
