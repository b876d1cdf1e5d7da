/** Show what the gateway has understood of uploaded data: label, classes, columns, examples, and what was left out. */
import type { ComponentChildren, JSX } from 'preact';
import { fromBase64 } from '../../schemas/bytes';
import type { DataSummary } from '../../schemas/generated/uploads';
import { sidesOf } from '../../training/manifest';
import { counted, NONE, quantity } from '../format';
import { Advice } from '../parts/advice';
import { Card, ExternalText, Figure } from '../parts/elements';
import { FoldingCard } from '../parts/folding_card';
import { ImageCanvas } from '../parts/image_canvas';
import { Table } from '../parts/tables';

/** Classes with a row of their own at first. More would push the rest of the page out of sight. */
const CLASSES_SHOWN = 12;

/** The numbers of examples, classes and columns. */
export function Figures({ summary }: { summary: DataSummary }): JSX.Element {
  const { examples, held_out: heldOut, owners, class_count: classes, skipped_count: skipped } = summary;
  return (
    <dl class="figures small">
      <Figure value={examples} label="examples for training" />
      <Figure value={heldOut} label="in the test set" />
      {summary.classes.length > 0 && <Figure value={classes} label="classes" />}
      {summary.columns.length > 0 && <Figure value={summary.columns.length} label="input columns" />}
      {owners > 0 && <Figure value={owners} label="owners" />}
      {skipped > 0 && <Figure value={skipped} label="skipped" tone="loss" />}
    </dl>
  );
}

/** Write a value without separators of thousands, because it may be a year. */
const plain = (value: number): number => Number(value.toPrecision(6));

/**
 * The distribution of the labels: a histogram for a regression, or else a table of classes. The summary lists only the
 * most frequent classes, and `class_count` is the number of all.
 */
export function Labels({ summary }: { summary: DataSummary }): JSX.Element | null {
  const { classes, class_count: count, quantity: numeric, label } = summary;
  if (numeric !== null) {
    const most = Math.max(...numeric.bars, 1);
    return (
      <Card title="Regression target" id="labels">
        <p>
          <ExternalText>{label}</ExternalText> is a number from {plain(numeric.low)} to {plain(numeric.high)}.
        </p>
        <div class="histogram" role="img" aria-label={`Distribution of ${label}`}>
          {numeric.bars.map((height, index) => (
            <i key={index} style={{ height: `${(100 * height) / most}%` }} />
          ))}
        </div>
      </Card>
    );
  }
  // `users` is a class's number of training examples. All counts are 0 for photos that came without a folder for each
  // class, because they get their labels only during the run.
  if (classes.every(({ users, held_out: heldOut }) => users + heldOut === 0)) return null;
  const most = Math.max(...classes.map(({ users, held_out: heldOut }) => users + heldOut), 1);
  const row = ({ name, users, held_out: heldOut }: (typeof classes)[number]): JSX.Element => (
    <tr key={name}>
      <th scope="row">
        <ExternalText>{name}</ExternalText>
      </th>
      <td>
        <div class="bar" aria-hidden="true">
          <div class="fill" style={{ width: `${(100 * (users + heldOut)) / most}%` }} />
        </div>
      </td>
      <td data-tone={users === 0 ? 'loss' : undefined}>{counted(users + heldOut)}</td>
    </tr>
  );
  const table = (rows: readonly JSX.Element[]): JSX.Element => (
    <Table class="classes" isHeadUnseen head={['Class', { text: null }, 'Examples']}>
      {rows}
    </Table>
  );
  const rows = classes.map(row);
  return (
    <Card title="Classes" id="labels">
      {table(rows.slice(0, CLASSES_SHOWN))}
      {rows.length > CLASSES_SHOWN && (
        <details>
          <summary>More classes ({count - CLASSES_SHOWN})</summary>
          {table(rows.slice(CLASSES_SHOWN))}
          {count > rows.length && <p class="lead">The table shows the {rows.length} most frequent classes.</p>}
        </details>
      )}
    </Card>
  );
}

/** A few examples with their labels. The summary contains either rows, texts or images, in the order of `labels`. */
export function Examples({ summary }: { summary: DataSummary }): JSX.Element | null {
  const { images, texts, rows, header, labels, label, columns } = summary;
  if (labels.length === 0) return null;
  if (rows.length > 0) {
    // `header` names only the columns that the example rows include.
    const omittedColumns = columns.length - header.length;
    return (
      <Card title="Example rows" id="examples" class="whole">
        <Table label="Example rows" class="rows" head={[label || 'Label', ...header]}>
          {rows.map((row, index) => (
            <tr key={index}>
              <th scope="row">
                <ExternalText>{labels[index]!}</ExternalText>
              </th>
              {row.map((cell, column) => (
                <td key={column}>
                  <ExternalText>{cell || NONE}</ExternalText>
                </td>
              ))}
            </tr>
          ))}
        </Table>
        {omittedColumns > 0 && <p class="lead">{quantity(omittedColumns, 'more columns')} not shown here</p>}
      </Card>
    );
  }
  const item = (index: number, content: ComponentChildren): JSX.Element => (
    <li class="example" key={index}>
      {content}
      <span class="label">{labels[index] === '' ? 'no label' : <ExternalText>{labels[index]!}</ExternalText>}</span>
    </li>
  );
  if (images === null) {
    return (
      <Card title="Example texts" id="examples" class="whole">
        <ol class="gallery" data-type="texts">
          {texts.map((text, index) => item(index, <p>{text}</p>))}
        </ol>
      </Card>
    );
  }
  const { size, channels, pixels } = images;
  const [height, width] = sidesOf(size);
  const decoded = { count: labels.length, height, width, channels, data: fromBase64(pixels) };
  return (
    <FoldingCard title="Example images" id="examples" class="whole">
      <ol class="gallery">
        {labels.map((_, index) =>
          item(index, <ImageCanvas images={decoded} index={index} label={`example image ${index + 1}`} />),
        )}
      </ol>
    </FoldingCard>
  );
}

/** List what the gateway has guessed, merged or left out, and a sample of the files and rows that it has skipped. */
export function Notes({ summary }: { summary: DataSummary }): JSX.Element | null {
  const { notes, skipped, skipped_count: count } = summary;
  if (notes.length + count === 0) return null;
  return (
    <>
      {notes.length > 0 && (
        <ul class="notes">
          {notes.map((note) => (
            <li key={note}>
              <bdi>
                <Advice>{note}</Advice>
              </bdi>
            </li>
          ))}
        </ul>
      )}
      {count > 0 && (
        <details>
          <summary>Skipped files and rows ({counted(count)})</summary>
          <ul class="notes">
            {skipped.map(({ source, reason }) => (
              <li key={source}>
                <ExternalText>{source}</ExternalText>: <ExternalText>{reason}</ExternalText>
              </li>
            ))}
          </ul>
          {count > skipped.length && <p class="lead">and {counted(count - skipped.length)} more</p>}
        </details>
      )}
    </>
  );
}
