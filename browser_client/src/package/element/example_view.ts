/** Shows a visitor an example that they have given to `<fedbus-client>`, as a small picture or as a quotation. */
import { drawCentre } from '../../training/shrink';
import type { Example, FedbusError } from '../client';
import type { Wording } from '../words/wording';
import { h } from './dom';
import { VisitorMistake } from './problems';

/** Pixels of a thumbnail's side, enough for a screen with double density. */
const THUMBNAIL = 112;
/** Most characters of a text that are shown again. */
const QUOTED = 200;

/**
 * Return the centre of a picture on a canvas, or null if it is unreadable. An `<img>` would need a `blob:` URL, which
 * the page's Content-Security-Policy could block.
 */
export async function thumbnail(picture: Blob, side = THUMBNAIL): Promise<HTMLCanvasElement | null> {
  const bitmap = await createImageBitmap(picture).catch(() => null);
  if (bitmap === null) return null;
  const canvas = h('canvas', 'picture', { width: side, height: side });
  drawCentre(canvas.getContext('2d')!, bitmap);
  return canvas;
}

/** Return a node that shows an example, or null for an unreadable picture. */
export async function pictureOrText(example: Example, wording: Wording<never>, side?: number): Promise<Node | null> {
  if (example instanceof Blob) return thumbnail(example, side);
  // A row or a vector is shown as its cells. `wording.name` returns the page's own word for a category, if it has one.
  const cellText = (cell: unknown): string => {
    const shown = wording.name(String(cell ?? ''));
    return shown || '–';
  };
  const text = typeof example === 'string' ? example : Object.values(example).map(cellText).join(' · ');
  // Cut by code points, so that no surrogate pair is split.
  const start = [...text].slice(0, QUOTED).join('');
  return h('span', 'quote', {}, h('bdi', '', {}, start === text ? text : `${start}…`));
}

/** Return the error to show in place of pictures that the browser cannot read. It names the first file. */
export function unreadable([first, ...others]: readonly Blob[], { text }: Wording<'errorPhoto'>): FedbusError {
  const more = others.length > 0 ? ` (+${others.length})` : '';
  return new VisitorMistake('examples', text('errorPhoto', { file: (first as File).name + more }));
}
