/** Tables and lists, and three ways to shorten long ones, which browsers draw slowly. */
import type { ComponentChildren, JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../format';
import { isNarrow, isTouched, TOUCH_HEIGHT } from '../screen';

/** The heading of a column: its text, or the content and attributes of its cell. A null text is no heading. */
type ColumnHeading = string | { readonly text: ComponentChildren; readonly title?: string; readonly class?: string };

interface TableProps {
  /** The headings. Those that are false are left out. */
  readonly head: readonly (ColumnHeading | false)[];
  /** True if only screen readers need the headings. */
  readonly isHeadUnseen?: boolean;
  readonly class?: string;
  readonly style?: Readonly<Record<string, number>>;
  /** With this name for screen readers, the table scrolls if it is too wide, and with `isTall` also if it is long. */
  readonly label?: string;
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
  const pages = Array.from({ length: Math.ceil(rows.length / size) }, (_, at) =>
    rows.slice(at * size, (at + 1) * size),
  );
  // The time machine can remove the rows of the chosen page.
  const page = Math.min(chosen, pages.length - 1);
  const turn = (label: string, arrow: string, to: number): JSX.Element => (
    <button type="button" class="icon" aria-label={label} disabled={!(to in pages)} onClick={() => setChosen(to)}>
      {arrow}
    </button>
  );
  const controls = (
    <div class="tools">
      {turn('Previous page', '‹', page - 1)}
      <select aria-label="Page" value={page} onChange={(event) => setChosen(Number(event.currentTarget.value))}>
        {pages.map((each, at) => (
          <option key={at} value={at}>
            {nameOf(each[0]!, each.at(-1)!)}
          </option>
        ))}
      </select>
      {turn('Next page', '›', page + 1)}
    </div>
  );
  return [pages[page]!, controls];
}

interface LongListProps {
  readonly label: string;
  readonly count: number;
  /** Height of every row, in pixels. Rows are higher on screens for fingers. */
  readonly rowHeight: number;
  /** Largest height of the list, in rows. */
  readonly visibleRows?: number;
  readonly row: (index: number) => ComponentChildren;
  /** Row to scroll to. */
  readonly start?: number;
}

/** Rows rendered above and below the visible ones, so that fast scrolling shows no gaps. */
const EXTRA_ROWS = 6;

/** A scrollable list that renders only the visible rows, so that it can have any length. */
export function LongList(props: LongListProps): JSX.Element {
  const { label, count, visibleRows = 14, row, start = 0 } = props;
  const rowHeight = isNarrow() || isTouched() ? TOUCH_HEIGHT : props.rowHeight;
  const list = useRef<HTMLDivElement>(null);
  const [top, setTop] = useState(start * rowHeight);
  const scrolledTo = useRef(0);
  useLayoutEffect(() => {
    // Setting scrollTop costs a layout, even if the value does not change.
    if (start !== scrolledTo.current) list.current!.scrollTop = start * rowHeight;
    scrolledTo.current = start;
  }, [start]);
  const height = Math.min(count * rowHeight, visibleRows * props.rowHeight);
  const first = Math.max(0, Math.min(count, Math.floor(top / rowHeight)) - EXTRA_ROWS);
  const last = Math.min(count, Math.ceil((top + height) / rowHeight) + EXTRA_ROWS);
  return (
    <div
      class="long"
      ref={list}
      role="group"
      tabIndex={0}
      aria-label={label}
      style={{ height: `${height}px` }}
      onScroll={(event) => setTop(event.currentTarget.scrollTop)}
    >
      <ol style={{ height: `${count * rowHeight}px` }}>
        {Array.from({ length: Math.max(0, last - first) }, (_, at) => (
          <li
            key={first + at}
            aria-posinset={first + at + 1}
            aria-setsize={count}
            style={{ top: `${(first + at) * rowHeight}px`, height: `${rowHeight}px` }}
          >
            {row(first + at)}
          </li>
        ))}
      </ol>
    </div>
  );
}
