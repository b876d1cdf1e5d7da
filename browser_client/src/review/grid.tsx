/** The grid of photos. It is one stop for the keyboard, in which arrows move the choice. */
import type { JSX, RefObject } from 'preact';
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { counted, percent } from '../dashboard/format';
import { layoutOf, linesAway, type Row, rowOf } from './layout';
import type { Session } from './session';
import { Thumbnail } from './thumbnail';
import { identityOf, labelOf, NO_LABEL } from './views';
import { baseName, originOf, stateOf, titleOf } from './wording';

/** Pixels above and below the screen that have tiles, so that their photos load before they are seen. */
const OVERSCAN = 300;
/** Pixels of scrolling after which the tiles are chosen again. Frames between need no script. */
const SCROLL_STEP = 200;
/** Pixels around the tiles, for the ring of the chosen one. */
const PADDING = 4;
const PAGE_LINES = 3;
const MARKS = { corrected: '✎', confirmed: '✓', folder: '✓', unlabelled: '', labeller: '', carried: '' };

interface GridProps {
  session: Session;
  element: RefObject<HTMLDivElement | null>;
  onEnlarge: () => void;
}

export function Grid({ session, element, onEnlarge }: GridProps): JSX.Element {
  const { sections, position } = session;
  const { width, height } = useSize(element);
  const [scrolled, setScrolled] = useState(0);
  const { classes } = session.review;
  const innerWidth = Math.max(1, width - 2 * PADDING);
  const layout = useMemo(() => layoutOf(sections, classes, innerWidth, remPixels()), [sections, classes, innerWidth]);
  const chosenRow = rowOf(layout, position);

  useLayoutEffect(() => {
    const grid = element.current!;
    if (chosenRow === undefined) return;
    const top = position === 0 ? 0 : chosenRow.top;
    const bottom = chosenRow.top + chosenRow.height + 2 * PADDING;
    grid.scrollTop = Math.min(top, Math.max(grid.scrollTop, bottom - grid.clientHeight));
    setScrolled(inSteps(grid.scrollTop));
    // A new order gives a new layout, but must not take back what the person has scrolled.
  }, [position, chosenRow?.top, session.view, session.said]);
  usePointer(session);

  const move = (event: KeyboardEvent): void => {
    const targets: Readonly<Record<string, () => number>> = {
      ArrowLeft: () => session.position - 1,
      ArrowRight: () => session.position + 1,
      ArrowUp: () => linesAway(layout, session.position, -1),
      ArrowDown: () => linesAway(layout, session.position, 1),
      PageUp: () => linesAway(layout, session.position, -PAGE_LINES),
      PageDown: () => linesAway(layout, session.position, PAGE_LINES),
      Home: () => 0,
      End: () => session.shown.length - 1,
    };
    const target = targets[event.key];
    if (target === undefined || event.altKey) return;
    event.preventDefault();
    session.choose(target());
  };

  const isNear = (row: Row): boolean =>
    row.top + row.height > scrolled - OVERSCAN && row.top < scrolled + height + OVERSCAN;
  // Screen readers need the chosen tile even if it has been scrolled away.
  const rows = width === 0 ? [] : layout.rows.filter((row) => isNear(row) || row === chosenRow);
  const tilesOf = (row: Row): JSX.Element[] =>
    Array.from({ length: row.count }, (_, column) => {
      const place = { top: row.top, left: column * layout.pitch, width: layout.tileWidth, height: row.height };
      const own = row.first + column;
      return <Tile key={identityOf(session.shown[own]!)} session={session} position={own} {...{ place, onEnlarge }} />;
    });
  return (
    <div
      class="grid"
      ref={element}
      role="listbox"
      tabIndex={0}
      aria-label={`Photos: ${titleOf(session.view)}`}
      aria-activedescendant={chosenRow && width > 0 ? tileId(position) : undefined}
      style={inPixels({ padding: PADDING })}
      onScroll={(event) => setScrolled(inSteps(event.currentTarget.scrollTop))}
      onKeyDown={move}
    >
      <div class="tiles" style={{ height: `${layout.height}px`, '--label-lines': layout.labelLines }}>
        {rows.flatMap((row) => (row.heading ? <Heading key={row.top} row={row} /> : tilesOf(row)))}
      </div>
    </div>
  );
}

/** Screen readers skip it, because each tile names its class. */
const Heading = ({ row: { top, height, heading } }: { row: Row }): JSX.Element => (
  <div class="section" aria-hidden="true" style={inPixels({ top, height })}>
    <bdi>{heading!.title}</bdi>
    <small>{counted(heading!.photos.length)}</small>
  </div>
);

interface TileProps {
  session: Session;
  position: number;
  place: Readonly<Record<string, number>>;
  onEnlarge: () => void;
}

function Tile({ session, position, place, onEnlarge }: TileProps): JSX.Element {
  const { shown } = session;
  const photo = shown[position]!;
  const label = labelOf(photo, session);
  const state = stateOf(photo, session);
  const isOpen = MARKS[state] === '';
  return (
    <div
      class="tile"
      id={tileId(position)}
      role="option"
      aria-selected={position === session.position}
      aria-posinset={position + 1}
      aria-setsize={shown.length}
      title={photo.file}
      data-state={state}
      style={inPixels(place)}
      onClick={() => session.choose(position)}
      onDblClick={onEnlarge}
    >
      <Thumbnail photo={photo.id} />
      {!isOpen && (
        <span class="mark" aria-hidden="true">
          {MARKS[state]}
        </span>
      )}
      <bdi class="label">{label ?? (photo.guess === null ? NO_LABEL : `${photo.guess}?`)}</bdi>
      <span class="caption">
        <bdi class="file">{baseName(photo.file)}</bdi>
        {state === 'carried' && <small>similar</small>}
        {isOpen && state !== 'carried' && photo.probability !== null && <small>{percent(photo.probability)}</small>}
      </span>
      <span class="unseen">{originOf(photo, session)}</span>
    </div>
  );
}

const inSteps = (scrollTop: number): number => SCROLL_STEP * Math.round(scrollTop / SCROLL_STEP);
const tileId = (position: number): string => `photo-${position}`;
const remPixels = (): number => parseFloat(getComputedStyle(document.documentElement).fontSize);
const inPixels = (lengths: Readonly<Record<string, number>>): Record<string, string> =>
  Object.fromEntries(Object.entries(lengths).map(([name, length]) => [name, `${length}px`]));

/** Let the session find the tile under the pointer. Scrolling changes that without any event of the pointer. */
function usePointer(session: Session): void {
  useLayoutEffect(() => {
    const follow = ({ clientX, clientY }: PointerEvent): void => {
      session.pointedAt = () => {
        const tile = document.elementFromPoint(clientX, clientY)?.closest('.tile');
        return tile ? Number(tile.getAttribute('aria-posinset')) - 1 : null;
      };
    };
    const events = ['pointermove', 'pointerdown'] as const;
    for (const name of events) addEventListener(name, follow);
    return () => events.forEach((name) => removeEventListener(name, follow));
  }, []);
}

function useSize(element: RefObject<HTMLElement | null>): { width: number; height: number } {
  const [size, setSize] = useState({ width: 0, height: 0 });
  useLayoutEffect(() => {
    const observed = element.current!;
    const observer = new ResizeObserver(() => setSize({ width: observed.clientWidth, height: observed.clientHeight }));
    observer.observe(observed);
    return () => observer.disconnect();
  }, []);
  return size;
}
