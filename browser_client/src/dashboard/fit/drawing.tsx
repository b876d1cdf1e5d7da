/**
 * The card around a figure in the report of a fit. It draws the figure at the card's width, and offers it as an SVG
 * file.
 */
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

/** The width of a downloaded figure, in pixels. Printed across a journal's page of 180 mm, its text has 7 points. */
const FILE_WIDTH = 840;
/** The least width of a panel, one of several plots in a row, in pixels. A narrower one cannot label its ticks. */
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

/** Stack the strips into one file, with a white background and a margin of `GAP` pixels. */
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
  /** Return the figure's strips from top to bottom, for a width in pixels. */
  readonly draw: (width: number) => readonly Strip[];
}

export function Drawing({ id, title, caption, draw }: DrawingProps): JSX.Element {
  const run = useRunName();
  const holder = useRef<HTMLDivElement>(null);
  const [cardWidth, setCardWidth] = useState(0);
  useLayoutEffect(() => {
    const element = holder.current!;
    setCardWidth(element.clientWidth);
    const observer = new ResizeObserver(() => setCardWidth(element.clientWidth));
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  // The width is 0 until the card has been measured.
  const strips = useMemo(() => (cardWidth > 0 ? draw(cardWidth) : []), [draw, cardWidth]);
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
            style={{ width: `${(100 * width) / cardWidth}%`, maxWidth: `${width}px` }}
            {...TEXT_STYLE}
          >
            {content}
          </svg>
        ))}
      </div>
    </Card>
  );
}
