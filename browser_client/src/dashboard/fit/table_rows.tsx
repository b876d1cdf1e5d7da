/** A row for the tables in the report of a fit: a name, followed by formatted numbers. */
import type { JSX } from 'preact';
import { ExternalText } from '../parts/elements';

interface RowProps {
  readonly name: string;
  /** Follows the name, in a paler colour. */
  readonly remark?: string;
  /**
   * Selects the row's style. A categorical variable has a `heading` row, and below it a `level` row for each category.
   */
  readonly kind?: 'heading' | 'level' | 'total';
  readonly cells: readonly string[];
}

export const Row = ({ name, remark, kind, cells }: RowProps): JSX.Element => (
  <tr data-row={kind}>
    <th scope="row">
      <ExternalText>{name}</ExternalText> {remark && <bdi class="soft">{remark}</bdi>}
    </th>
    {cells.map((cell, index) => (
      <td key={index}>{cell}</td>
    ))}
  </tr>
);
