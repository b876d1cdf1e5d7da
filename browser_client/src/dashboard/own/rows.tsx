/**
 * The controls with which a person adds rows of a table for a run's model. `OwnTraining` predicts and trains on them.
 */

import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import type { Scaling, TableSchema } from '../../schemas/generated/tables';
import { type Column, encodeRows, isRequired } from '../../tables/encode';
import { nearest } from '../../training/levels';
import { writeVectors } from '../../training/shards';
import { useModel } from '../context';
import type { OpenRun } from '../model';
import { ExternalText, FileButton } from '../parts/elements';
import type { OwnList, Row } from './examples';
import { OwnTraining } from './training';

interface RowsProps {
  readonly run: OpenRun;
  /** The columns that the model takes, and the label that it predicts. */
  readonly schema: TableSchema;
  /** How the run standardises the encoded values, if it does. */
  readonly scaling: Scaling | null;
  readonly classes: readonly string[];
}

/** Type a row, or add a CSV file with the same columns. */
export function OwnRows({ run, schema, scaling, classes }: RowsProps): JSX.Element {
  const { columns, label } = schema;
  const list = useModel().own.rows(columns.map((column) => column.name));
  // The list outlasts this run. It encodes its rows again whenever `format` changes.
  const format = JSON.stringify([columns, scaling]);
  useEffect(() => {
    void list.convertTo(format, (rows) => writeVectors(encodeRows(schema, rows, scaling)));
  }, [list, format]);
  const addFiles = (files: readonly File[]): void => void addCsv(list, files, schema, classes);
  return (
    <OwnTraining
      run={run}
      noun="rows"
      list={list}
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
      <RowForm columns={columns} onAdd={(row) => void list.add([{ item: row, label: null }])} />
      <div class="tools">
        <FileButton label="Add a CSV file" accept=".csv,.tsv,.txt,text/csv" onChoose={addFiles} />
      </div>
    </OwnTraining>
  );
}

const Cells = ({ columns, row }: { columns: readonly Column[]; row: Row }): JSX.Element => (
  <dl class="cells">
    {columns.map(({ name }, index) => (
      <div key={name}>
        <dt>{name}</dt>
        <dd>{row[index] || '–'}</dd>
      </div>
    ))}
  </dl>
);

/** A form with an input for each column. It keeps its content, so that similar rows are quick to add. */
function RowForm({ columns, onAdd }: { columns: readonly Column[]; onAdd: (row: Row) => void }): JSX.Element {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    onAdd(columns.map((_, index) => String(form.get(`column-${index}`) ?? '')));
  };
  return (
    <form class="row-form" onSubmit={submit} aria-label="A row of the table">
      {columns.map((column, index) => (
        <label key={column.name}>
          <ExternalText>{column.name}</ExternalText>
          <CellInput column={column} name={`column-${index}`} />
        </label>
      ))}
      <button type="submit">Add this row</button>
    </form>
  );
}

/** Show the input for a column. The choice "other" stands for any category that the model does not know. */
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

/** Add the rows of CSV files to the list, with their labels and a message about what could not be read. */
async function addCsv(
  list: OwnList<Row>,
  files: readonly File[],
  schema: TableSchema,
  classes: readonly string[],
): Promise<void> {
  // Few people add files, so the code that reads them is loaded when it is needed.
  const { readCsv } = await import('../../tables/csv_rows');
  const read = await Promise.all(
    files.map(async (file) => readCsv(file.name, new Uint8Array(await file.arrayBuffer()), schema)),
  );
  const rows = read.flatMap((file) => file.rows);
  const examples = rows.map(({ cells, label }) => ({ item: cells, label: label && classOf(label, schema, classes) }));
  const problems = read.map(({ problem }) => problem);
  await list.add(examples, problems.join(' ').trim());
}

/** Return the class that a label names, or else the label itself. A number gets the class of the nearest level. */
function classOf(cell: string, { label }: TableSchema, classes: readonly string[]): string {
  if (label.type === 'quantity') return classes[nearest(label.levels, Number(cell))]!;
  if (classes.includes(cell)) return cell;
  const similar = classes.filter((name) => name.toLowerCase() === cell.toLowerCase());
  return similar.length === 1 ? similar[0]! : cell;
}
