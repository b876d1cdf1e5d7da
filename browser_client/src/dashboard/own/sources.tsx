/** The controls with which a person adds own rows of a table, or texts to classify, for a run's model. */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { BYTES, TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest, TextClassifierSpec } from '../../schemas/generated/manifest';
import type { Scaling, TableSchema } from '../../schemas/generated/tables';
import { type Column, encodeRows, isRequired } from '../../tables/encode';
import { decodeFile, encodeBytes, encoderOf, encodeTexts } from '../../texts/encode';
import { writeTokens, writeVectors } from '../../training/safetensors';
import { nearest } from '../../training/selection';
import { useLoaded, useModel } from '../context';
import { shortList } from '../format';
import type { OpenRun } from '../model';
import { ExternalText, FileButton, Problem } from '../parts/elements';
import type { OwnList, Row } from './examples';
import { OwnTraining } from './training';

interface RowsProps {
  readonly run: OpenRun;
  readonly schema: TableSchema;
  readonly scaling: Scaling | null;
  readonly classes: readonly string[];
}

/** Type a row, or add a CSV file with the same columns. */
export function OwnRows({ run, schema, scaling, classes }: RowsProps): JSX.Element {
  const { columns, label } = schema;
  const own = useModel().own.rows(columns.map((column) => column.name));
  const format = JSON.stringify([columns, scaling]);
  useEffect(() => {
    void own.convertTo(format, (rows) => writeVectors(encodeRows(schema, rows, scaling)));
  }, [own, format]);
  const addFiles = (files: readonly File[]): void => void addCsv(own, files, schema, classes);
  return (
    <OwnTraining
      run={run}
      noun="rows"
      own={own}
      classes={classes}
      levels={label.type === 'quantity' ? label.levels : undefined}
      onFiles={addFiles}
      titleOf={(_, index) => `row ${index + 1}`}
      renderItem={(row) => <Cells columns={columns} row={row} />}
    >
      <p class="lead">
        Fill in a row, or add a CSV file with the same columns. The model predicts{' '}
        <ExternalText>{label.name}</ExternalText>.
      </p>
      <RowForm columns={columns} onAdd={(row) => void own.add([{ item: row, label: null }])} />
      <div class="tools">
        <FileButton label="Add a CSV file" accept=".csv,.tsv,.txt,text/csv" onChoose={addFiles} />
      </div>
    </OwnTraining>
  );
}

const Cells = ({ columns, row }: { columns: readonly Column[]; row: Row }): JSX.Element => (
  <dl class="cells">
    {columns.map(({ name }, at) => (
      <div key={name}>
        <dt>{name}</dt>
        <dd>{row[at] || '–'}</dd>
      </div>
    ))}
  </dl>
);

/** A form with an input for each column. It keeps its content, so that similar rows are quick to add. */
function RowForm({ columns, onAdd }: { columns: readonly Column[]; onAdd: (row: Row) => void }): JSX.Element {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    onAdd(columns.map((_, at) => String(form.get(`column-${at}`) ?? '')));
  };
  return (
    <form class="row-form" onSubmit={submit} aria-label="A row of the table">
      {columns.map((column, at) => (
        <label key={column.name}>
          <ExternalText>{column.name}</ExternalText>
          <CellInput column={column} name={`column-${at}`} />
        </label>
      ))}
      <button type="submit">Add this row</button>
    </form>
  );
}

function CellInput({ column, name }: { column: Column; name: string }): JSX.Element {
  const required = isRequired(column);
  switch (column.type) {
    case 'number':
      return (
        <input
          type="number"
          step="any"
          name={name}
          required={required}
          placeholder={`${column.low} to ${column.high}`}
        />
      );
    case 'date':
      return <input type="date" name={name} required={required} />;
    case 'yes-no':
      return (
        <select name={name} required={required}>
          <option value="">–</option>
          <option>yes</option>
          <option>no</option>
        </select>
      );
    case 'category':
      return (
        <select name={name}>
          <option value="">–</option>
          {column.categories.map((category) => (
            <option key={category}>{category}</option>
          ))}
          {!column.categories.includes('other') && <option>other</option>}
        </select>
      );
  }
}

async function addCsv(
  own: OwnList<Row>,
  files: readonly File[],
  schema: TableSchema,
  classes: readonly string[],
): Promise<void> {
  // Few people add files, so the code that reads them is loaded when it is needed.
  const { readCsv } = await import('../../tables/csv_rows');
  const read = await Promise.all(
    files.map(async (file) => readCsv(file.name, new Uint8Array(await file.arrayBuffer()), schema)),
  );
  await own.add(
    read.flatMap(({ rows }) =>
      rows.map(({ cells, label }) => ({ item: cells, label: classOf(label, schema, classes) })),
    ),
    read
      .map(({ problem }) => problem)
      .join(' ')
      .trim(),
  );
}

/** Return the class that a cell of the label column names, or null if there is none. */
function classOf(cell: string, { label }: TableSchema, classes: readonly string[]): string | null {
  if (label.type === 'quantity') {
    const quantity = cell === '' ? NaN : Number(cell);
    return Number.isNaN(quantity) ? null : classes[nearest(label.levels, quantity)]!;
  }
  const word = cell.toLowerCase();
  return classes.find((name) => name === cell) ?? classes.find((name) => name.toLowerCase() === word) ?? null;
}

/** Write a text, or add a file with a text in each line. */
export function OwnTexts({
  run,
  manifest,
  texts,
}: {
  run: OpenRun;
  manifest: Manifest;
  texts: TextClassifierSpec;
}): JSX.Element {
  const own = useModel().own.texts;
  const input = useRef<HTMLTextAreaElement>(null);
  const tokenizer = manifest.files[TOKENIZER] ?? null;
  const { value: encoder, problem } = useLoaded(tokenizer?.sha256 ?? 'bytes', async () => {
    if (texts.vocabulary === BYTES) return { encode: encodeBytes };
    if (tokenizer === null) throw new Error('the model has none');
    const bytes = await run.object(tokenizer);
    return bytes && { encode: await encoderOf(new TextDecoder().decode(bytes)) };
  });
  useEffect(() => {
    if (encoder === null) return;
    const format = JSON.stringify([tokenizer?.sha256, texts.tokens]);
    void own.convertTo(format, (chosen) => writeTokens(encodeTexts(chosen, texts.tokens, encoder.encode)));
  }, [own, encoder]);
  const addFiles = (files: readonly File[]): void => void addLines(own, files);
  const submit = (event: Event): void => {
    event.preventDefault();
    const { value } = input.current!;
    if (value.trim() === '') return;
    void own.add([{ item: value.trim(), label: null }]);
    input.current!.value = '';
    input.current!.focus();
  };
  return (
    <OwnTraining
      run={run}
      noun="texts"
      own={own}
      classes={texts.classes}
      onFiles={addFiles}
      titleOf={(_, index) => `text ${index + 1}`}
      renderItem={(text) => <p>{text}</p>}
    >
      <p class="lead">
        Write a text, or add a file with one text in each line. The model knows these classes:{' '}
        {shortList(texts.classes, 40)}.
      </p>
      {problem !== '' && <Problem>The run's tokenizer cannot be used: {problem}</Problem>}
      <form class="text-form" onSubmit={submit}>
        <textarea ref={input} rows={3} aria-label="Your text" />
        <button type="submit">Add this text</button>
      </form>
      <div class="tools">
        <FileButton label="Add a text file" accept=".txt,text/plain" onChoose={addFiles} />
      </div>
    </OwnTraining>
  );
}

/** Add each line of the files as a text, and name the files that are empty. */
async function addLines(own: OwnList<string>, files: readonly File[]): Promise<void> {
  const read = files.map(async (file) => decodeFile(new Uint8Array(await file.arrayBuffer())).split(/\r?\n/));
  const texts = (await Promise.all(read)).map((lines) => lines.map((line) => line.trim()).filter(Boolean));
  const empty = files.filter((_, at) => texts[at]!.length === 0).map((file) => file.name);
  await own.add(
    texts.flat().map((item) => ({ item, label: null })),
    empty.length === 0 ? '' : `These files have no text: ${empty.join(', ')}.`,
  );
}
