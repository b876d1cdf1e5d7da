/** The dashboard's tables. Browsers draw long ones slowly, so two hooks show only a part of the rows. */
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../format';

/** The heading of a column: its text, or the content and attributes of its cell. A null text leaves the cell empty. */
export type ColumnHeading =
  string | { readonly text: ComponentChildren; readonly title?: string; readonly class?: string };

interface TableProps {
  /** The headings. Those that are false are left out. */
  readonly head: readonly (ColumnHeading | false)[];
  /** True if only screen readers need the headings. */
  readonly isHeadUnseen?: boolean;
  readonly class?: string;
  readonly style?: Readonly<Record<string, number>>;
  /** The table's name for screen readers. A table with a label is put into a box that scrolls if it is too wide. */
  readonly label?: string;
  /** Whether that box also limits the height, and scrolls a long table. */
  readonly isTall?: boolean;
  /** The rows. */
  readonly children: ComponentChildren;
}

export function Table({ head, isHeadUnseen, label, isTall, children, ...rest }: TableProps): JSX.Element {
  const table = (
    <table {...rest}>
      <Head columns={head} isUnseen={isHeadUnseen ?? false} />
      <tbody>{children}</tbody>
    </table>
  );
  if (label === undefined) return table;
  return (
    <div class={isTall ? 'scroll tall' : 'scroll'} role="group" tabIndex={0} aria-label={label}>
      {table}
    </div>
  );
}

export function Head({ columns, isUnseen }: { columns: TableProps['head']; isUnseen?: boolean }): JSX.Element {
  const cell = (column: ColumnHeading | false): ComponentChildren => {
    if (column === false) return null;
    const { text, ...rest } = typeof column === 'string' ? { text: column } : column;
    return text === null ? (
      <td {...rest} />
    ) : (
      <th scope="col" {...rest}>
        {text}
      </th>
    );
  };
  return (
    <thead class={isUnseen ? 'unseen' : undefined}>
      <tr>{columns.map(cell)}</tr>
    </thead>
  );
}

/**
 * Return the first `most` rows, and the button to show all or fewer. A short table has no button.
 * `nouns` names the rows: "rounds".
 */
export function useFirstRows<T>(
  rows: readonly T[],
  most: number,
  nouns: string,
): readonly [readonly T[], JSX.Element | null] {
  const [all, setAll] = useState(false);
  if (rows.length <= most) return [rows, null];
  const button = (
    <button type="button" class="quiet more" aria-expanded={all} onClick={() => setAll(!all)}>
      {all ? `Show ${most} ${nouns}` : `Show all ${counted(rows.length)} ${nouns}`}
    </button>
  );
  return [all ? rows : rows.slice(0, most), button];
}

/**
 * Return one page of `size` rows, and the controls that turn the pages. A short table has no controls.
 * `nameOf` names a page by its first and last row: "98 to 89".
 */
export function usePage<T>(
  rows: readonly T[],
  size: number,
  nameOf: (first: T, last: T) => string,
): readonly [readonly T[], JSX.Element | null] {
  const [chosen, setChosen] = useState(0);
  if (rows.length <= size) return [rows, null];
  const pages = Array.from({ length: Math.ceil(rows.length / size) }, (_, index) =>
    rows.slice(index * size, (index + 1) * size),
  );
  // Going back in a replay can remove the rows of the chosen page.
  const page = Math.min(chosen, pages.length - 1);
  const turn = (label: string, arrow: string, to: number): JSX.Element => (
    <button
      type="button"
      class="icon"
      aria-label={label}
      data-repeatable
      disabled={!(to in pages)}
      onClick={() => setChosen(to)}
    >
      {arrow}
    </button>
  );
  const controls = (
    <div class="tools">
      {turn('Previous page', '‹', page - 1)}
      <select aria-label="Page" value={page} onChange={(event) => setChosen(Number(event.currentTarget.value))}>
        {pages.map((pageRows, index) => (
          <option key={index} value={index}>
            {nameOf(pageRows[0]!, pageRows.at(-1)!)}
          </option>
        ))}
      </select>
      {turn('Next page', '›', page + 1)}
    </div>
  );
  return [pages[page]!, controls];
}
