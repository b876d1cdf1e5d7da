/**
 * The colours, texts and axes that the SVG figures of a regression report share. They are styled with attributes, so
 * that a figure that is saved as a file needs no style sheet.
 */
import type { JSX } from 'preact';
import { type Axis, scaleOf, type Tick } from './axes';

/** The colours on paper. On the page, styles/fit.css replaces each with that of the colour scheme. */
export const INK = { text: '#171a26', soft: '#555c72', line: '#dfe2ec', accent: '#4a3fdc' } as const;
export const FONT = 'Helvetica, Arial, sans-serif';
export const FONT_SIZE = 12;
/** Pixels from one line of text to the next. */
export const LINE = 16;
/** Pixels between neighbouring texts. */
export const GAP = 10;
export const DASHES = '4 3';
export const TICK_LENGTH = 4;
/** No figure is wide enough for more characters, and measuring them takes time. */
const MOST_CHARACTERS = 200;
/** Matches what XML forbids, and what would reverse the text after it. */
const UNPRINTABLE = /[\p{Cc}\p{Cs}\p{Bidi_Control}\p{Noncharacter_Code_Point}]/gu;

let ruler: CanvasRenderingContext2D | undefined;

export function textWidth(text: string, isBold = false): number {
  ruler ??= document.createElement('canvas').getContext('2d')!;
  ruler.font = `${isBold ? 'bold ' : ''}${FONT_SIZE}px ${FONT}`;
  return Math.ceil(ruler.measureText(text).width);
}

/** Shorten a text to `room` pixels. Cut out its middle, because long names often differ only at their end. */
function shortened(text: string, room: number, isBold: boolean): string {
  const letters = [...text];
  let shown = text;
  let keptAtEachEnd = Math.floor(Math.min(letters.length, MOST_CHARACTERS) / 2);
  for (; keptAtEachEnd > 0 && textWidth(shown, isBold) > room; keptAtEachEnd--) {
    shown = [...letters.slice(0, keptAtEachEnd), '…', ...letters.slice(-keptAtEachEnd)].join('');
  }
  return shown;
}

interface LabelProps {
  readonly x: number;
  /** The middle of the line. */
  readonly y: number;
  readonly text: string;
  /** Most pixels of width. */
  readonly room?: number;
  readonly anchor?: 'start' | 'middle' | 'end';
  readonly isBold?: boolean;
  readonly isSoft?: boolean;
}

/** One line of text. If it has to be shortened, a tooltip shows the whole text. */
export function Label({ x, y, text, room = Infinity, anchor, isBold = false, isSoft }: LabelProps): JSX.Element {
  const whole = text.replace(UNPRINTABLE, ' ');
  const shown = shortened(whole, room, isBold);
  // SVG positions a text by its baseline, which is about a third of the font size below the middle of its letters.
  const baseline = y + FONT_SIZE / 3;
  return (
    <text
      x={x}
      y={baseline}
      text-anchor={anchor}
      font-weight={isBold ? 'bold' : undefined}
      fill={isSoft ? INK.soft : INK.text}
    >
      {shown !== whole && <title>{whole}</title>}
      {shown}
    </text>
  );
}

/** The edges of the area in which data are drawn, in pixels. */
export interface Box {
  readonly left: number;
  readonly right: number;
  readonly top: number;
  readonly bottom: number;
}

/** Return every n-th tick, with the smallest n at which no labels overlap. A tick at zero always stays. */
function spacedTicks(ticks: readonly Tick[], x: (value: number) => number): Tick[] {
  const areApart = (a: Tick, b: Tick): boolean =>
    Math.abs(x(a.value) - x(b.value)) >= (textWidth(a.text) + textWidth(b.text)) / 2 + GAP;
  const zero = ticks.findIndex(({ value }) => value === 0);
  const anchor = Math.max(0, zero);
  for (let stride = 1; ; stride++) {
    const kept = ticks.filter((_, index) => (index - anchor) % stride === 0);
    if (kept.slice(1).every((tick, index) => areApart(tick, kept[index]!))) return kept;
  }
}

/** Pixels that `BottomAxis` needs below its box. */
export const AXIS_HEIGHT = 3 * LINE;

export function BottomAxis({ axis, box, name }: { axis: Axis; box: Box; name: string }): JSX.Element {
  const { left, right, top, bottom } = box;
  const x = scaleOf(axis, left, right);
  return (
    <g>
      {spacedTicks(axis.ticks, x).map(({ value, text }) => (
        <g key={value}>
          <path d={`M${x(value)} ${top}V${bottom}`} stroke={INK.line} />
          <path d={`M${x(value)} ${bottom}v${TICK_LENGTH}`} stroke={INK.soft} />
          <Label x={x(value)} y={bottom + LINE} text={text} anchor="middle" isSoft />
        </g>
      ))}
      <path d={`M${left} ${bottom}H${right}`} stroke={INK.soft} />
      <Label x={(left + right) / 2} y={bottom + 2 * LINE} text={name} room={right - left} anchor="middle" isSoft />
    </g>
  );
}

/** Return the pixels that `LeftAxis` needs beside its box. */
export const leftAxisWidth = ({ ticks }: Axis): number =>
  LINE + GAP + Math.max(0, ...ticks.map(({ text }) => textWidth(text)));

export function LeftAxis({ axis, box, name }: { axis: Axis; box: Box; name: string }): JSX.Element {
  const { left, right, top, bottom } = box;
  const y = scaleOf(axis, bottom, top);
  return (
    <g>
      {axis.ticks.map(({ value, text }) => (
        <g key={value}>
          <path d={`M${left} ${y(value)}H${right}`} stroke={INK.line} />
          <Label x={left - TICK_LENGTH} y={y(value)} text={text} anchor="end" isSoft />
        </g>
      ))}
      <g transform={`translate(${LINE / 2} ${(top + bottom) / 2}) rotate(-90)`}>
        <Label x={0} y={0} text={name} room={bottom - top + 2 * LINE} anchor="middle" isSoft />
      </g>
    </g>
  );
}
