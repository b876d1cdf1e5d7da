/** Computes where the grid's tiles are, so that the page needs elements only for those on the screen. */
import type { Section } from './views';

/** Sizes in CSS pixels. Three tiles fit on a phone. */
const GAP = 10;
const NARROWEST_TILE = { phone: 104, desktop: 132 };
const PHONE_WIDTH = 480;
/** Heights in rem, so that they follow the browser's font size. */
const CAPTION_REM = 1.6;
const LABEL_LINE_REM = 1.15;
const HEADING_REM = 2.25;
/** Widths in rem: the padding beside a label, and a little more than its average letter. */
const LABEL_PADDING_REM = 1;
const LETTER_REM = 0.47;
/** Long names of classes often differ only at their ends, so a label may wrap. */
const MOST_LABEL_LINES = 3;
/** Share of the classes whose names should fit. One long name among many should not make every tile higher. */
const FITTING_SHARE = 0.9;

/** A heading, or a line with the `count` photos from the position `first` on. */
export interface Row {
  readonly top: number;
  readonly height: number;
  readonly heading: Section | null;
  readonly first: number;
  readonly count: number;
}

export interface Layout {
  readonly rows: readonly Row[];
  readonly height: number;
  readonly tileWidth: number;
  readonly labelLines: number;
  /** From the left edge of one tile to that of the next. */
  readonly pitch: number;
}

export function layoutOf(sections: readonly Section[], classes: readonly string[], width: number, rem: number): Layout {
  const narrowest = width < PHONE_WIDTH ? NARROWEST_TILE.phone : NARROWEST_TILE.desktop;
  const columns = Math.max(1, Math.floor((width + GAP) / (narrowest + GAP)));
  const pitch = (width + GAP) / columns;
  const tileWidth = pitch - GAP;
  const labelLines = labelLinesOf(classes, tileWidth / rem);
  const tileHeight = tileWidth + (labelLines * LABEL_LINE_REM + CAPTION_REM) * rem;
  const rows: Row[] = [];
  let top = 0;
  let first = 0;
  const add = (height: number, heading: Section | null, count: number): void => {
    rows.push({ top, height, heading, first, count });
    top += heading === null ? height + GAP : height;
    first += count;
  };
  for (const section of sections) {
    if (section.title !== null) add(HEADING_REM * rem, section, 0);
    for (let left = section.photos.length; left > 0; left -= columns) {
      add(tileHeight, null, Math.min(left, columns));
    }
  }
  return { rows, height: top, tileWidth, labelLines, pitch };
}

function labelLinesOf(classes: readonly string[], tileRem: number): number {
  const lengths = classes.map((name) => name.length).sort((a, b) => a - b);
  const usualLength = lengths[Math.floor(FITTING_SHARE * lengths.length)] ?? 1;
  const lettersInLine = Math.max(1, (tileRem - LABEL_PADDING_REM) / LETTER_REM);
  return Math.min(Math.ceil(usualLength / lettersInLine), MOST_LABEL_LINES);
}

export const rowOf = ({ rows }: Layout, position: number): Row | undefined =>
  rows.find(({ first, count }) => position < first + count);

/** Return the position this many lines below another, or above it for a negative number. It keeps the column. */
export function linesAway(layout: Layout, position: number, lines: number): number {
  const filled = layout.rows.filter(({ count }) => count > 0);
  const from = rowOf(layout, position);
  if (from === undefined) return position;
  const to = filled[Math.max(0, Math.min(filled.indexOf(from) + lines, filled.length - 1))]!;
  return to.first + Math.min(position - from.first, to.count - 1);
}
