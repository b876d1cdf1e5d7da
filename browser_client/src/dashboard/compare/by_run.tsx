/** A table with a column for each of the compared runs, marked in the colour of its curves. */
import { type ComponentChildren, Fragment, type JSX } from 'preact';
import { type OpenRun, titleOf } from '../model';
import { markedIn } from '../parts/elements';
import { Table } from '../parts/tables';

/** Maximum number of runs in a comparison, because there are six curve colours that are easy to distinguish. */
export const MAX_RUNS = 6;

export interface Compared {
  /**
   * The name of each of `runs` in dashboard URLs. A run opened from a recorded file has a suffix there, because
   * the server can have a run of the same name.
   */
  readonly names: readonly string[];
  readonly runs: readonly OpenRun[];
}

export interface ComparedRow {
  readonly name: string;
  /** One for each run. */
  readonly cells: readonly ComponentChildren[];
}

/**
 * Return a run's name for display, without the suffix of a recorded file. Add "(recording)" if the comparison also
 * contains the server's run of the same name.
 */
export function titleAmong(name: string, names: readonly string[]): string {
  const title = titleOf(name);
  return title !== name && names.includes(title) ? `${title} (recording)` : title;
}

/**
 * Render the table. `first` is the heading of the first column, which contains the names of the rows. A long name can
 * break after a dot or an underscore.
 */
export function ByRun(props: {
  label: string;
  first: string;
  names: readonly string[];
  rows: readonly ComparedRow[];
}): JSX.Element {
  const head = [
    props.first,
    ...props.names.map((name, index) => ({ text: titleAmong(name, props.names), style: markedIn(`run-${index}`) })),
  ];
  return (
    <Table label={props.label} class="by-run" style={{ '--runs': props.names.length }} head={head}>
      {props.rows.map(({ name, cells }) => (
        <tr key={name}>
          <th scope="row">
            {name.split(/(?<=[._])/).map((part, index) => (
              <Fragment key={index}>
                {part}
                <wbr />
              </Fragment>
            ))}
          </th>
          {cells.map((cell, index) => (
            <td key={index}>{cell}</td>
          ))}
        </tr>
      ))}
    </Table>
  );
}
