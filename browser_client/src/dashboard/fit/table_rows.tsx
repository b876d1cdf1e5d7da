/** The rows that the tables of a fit are made of. */
import type { JSX } from 'preact';
import { ExternalText } from '../parts/elements';

interface RowProps {
  readonly name: string;
  /** Softer words after the name. */
  readonly remark?: string;
  /** A `heading` names the column of the `level` rows below it. */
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
