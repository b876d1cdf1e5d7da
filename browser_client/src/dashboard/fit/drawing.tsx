/** The card around a figure of a fit's report. It draws the figure at its own width, and offers it as an SVG file. */
import { type JSX, render } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { useRunName } from '../context';
import { Card } from '../parts/elements';
import { saveFile } from '../save_file';
import { FONT, FONT_SIZE, GAP } from './marks';

/** A horizontal part of a figure. A printed page ends only between two strips. */
export interface Strip {
  readonly width: number;
  readonly height: number;
  readonly content: JSX.Element;
}

/** Pixels of width in a file. Across a journal's page of 180 mm, its text then has 7 points. */
const FILE_WIDTH = 840;
/** A narrower panel has no room for the labels of its ticks. */
const NARROWEST_PANEL = 260;
const TEXT_STYLE = { 'font-family': FONT, 'font-size': FONT_SIZE };

/** Split items into groups of this size. The last one may be smaller. */
export function inGroups<T>(items: readonly T[], size: number): T[][] {
  const length = Math.ceil(items.length / size);
  return Array.from({ length }, (_, index) => items.slice(index * size, (index + 1) * size));
}

export const panelsAcross = (width: number): number => Math.max(1, Math.floor(width / NARROWEST_PANEL));

/** Join panels of equal size into one strip. */
export function sideBySide(panels: readonly Strip[]): Strip {
  const { width, height } = panels[0]!;
  const moved = panels.map(({ content }, index) => (
    <g key={index} transform={`translate(${index * width} 0)`}>
      {content}
    </g>
  ));
  return { width: width * panels.length, height, content: <>{moved}</> };
}

/** Stack the strips into one file, with a white background. */
function svgFile(title: string, strips: readonly Strip[]): Blob {
  const width = Math.max(...strips.map((strip) => strip.width)) + 2 * GAP;
  const stacked = [];
  let height = GAP;
  for (const strip of strips) {
    stacked.push(<g transform={`translate(${GAP} ${height})`}>{strip.content}</g>);
    height += strip.height;
  }
  const holder = document.createElement('div');
  render(
    <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} {...TEXT_STYLE}>
      <title>{title}</title>
      <rect width={width} height={height} fill="#fff" />
      {stacked}
    </svg>,
    holder,
  );
  return new Blob([new XMLSerializer().serializeToString(holder.firstChild!)], { type: 'image/svg+xml' });
}

interface DrawingProps {
  readonly id: string;
  readonly title: string;
  readonly caption: string;
  readonly draw: (width: number) => readonly Strip[];
}

export function Drawing({ id, title, caption, draw }: DrawingProps): JSX.Element {
  const run = useRunName();
  const holder = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(0);
  useLayoutEffect(() => {
    const element = holder.current!;
    setRoom(element.clientWidth);
    const observer = new ResizeObserver(() => setRoom(element.clientWidth));
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  const strips = useMemo(() => (room > 0 ? draw(room) : []), [draw, room]);
  const save = (): void => saveFile(svgFile(title, draw(FILE_WIDTH)), `${run}-${id}.svg`);
  const button = (
    <button type="button" class="mini" aria-label={`Download SVG: ${title}`} onClick={save}>
      Download SVG
    </button>
  );
  return (
    <Card title={title} id={id} aside={button}>
      <p class="lead">{caption}</p>
      <div class="drawing" ref={holder} role="img" aria-label={title}>
        {strips.map(({ width, height, content }, index) => (
          <svg
            key={index}
            viewBox={`0 0 ${width} ${height}`}
            style={{ width: `${(100 * width) / room}%`, maxWidth: `${width}px` }}
            {...TEXT_STYLE}
          >
            {content}
          </svg>
        ))}
      </div>
    </Card>
  );
}
