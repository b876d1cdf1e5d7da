/** A scrollable list that renders only the visible rows, so that it can have any length. */
import type { ComponentChildren, JSX } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { isNarrow, isTouched, TOUCH_HEIGHT } from '../screen';

interface LongListProps {
  readonly label: string;
  readonly count: number;
  /** Height of every row, in pixels. Narrow screens and touch screens use `TOUCH_HEIGHT` instead. */
  readonly rowHeight: number;
  /** Largest height of the list, in rows. */
  readonly visibleRows?: number;
  readonly row: (index: number) => ComponentChildren;
  /** Row to scroll to. */
  readonly start?: number;
}

/** Rows rendered above and below the visible ones, so that fast scrolling shows no gaps. */
const EXTRA_ROWS = 6;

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
  // The limit uses `props.rowHeight`, so with higher rows the list shows fewer of them instead of growing.
  const height = Math.min(count * rowHeight, visibleRows * props.rowHeight);
  const first = Math.max(0, Math.min(count, Math.floor(top / rowHeight)) - EXTRA_ROWS);
  const end = Math.min(count, Math.ceil((top + height) / rowHeight) + EXTRA_ROWS);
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
        {Array.from({ length: Math.max(0, end - first) }, (_, index) => (
          <li
            key={first + index}
            aria-posinset={first + index + 1}
            aria-setsize={count}
            style={{ top: `${(first + index) * rowHeight}px`, height: `${rowHeight}px` }}
          >
            {row(first + index)}
          </li>
        ))}
      </ol>
    </div>
  );
}
