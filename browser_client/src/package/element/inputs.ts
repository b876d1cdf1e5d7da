/** The fields in which a visitor gives examples: pictures from files or the camera, and lines of text or numbers. */
import { drawCentre } from '../../training/shrink';
import { type About, type Example, FedbusError, type Field } from '../client';
import type { FORMS, TEACHING } from '../words/english';
import type { Wording } from '../words/wording';
import { button, form, h, photoChooser } from './dom';
import { VisitorMistake } from './problems';

/** Pixels of a thumbnail's side, enough for a screen with double density. */
const THUMBNAIL = 112;
/** Milliseconds between two pictures while the visitor holds the button. */
const BURST_MS = 250;
/** Most characters of a text that are shown again. */
const QUOTED = 200;

/** The element's one camera. It shows its picture in the field that has opened it. */
export class Camera {
  readonly video = h('video', 'video', { autoplay: true, muted: true, playsInline: true });
  #session: AbortController | null = null;

  constructor(
    private readonly wording: Wording<keyof typeof TEACHING>,
    signal: AbortSignal,
    private readonly onError: (error: FedbusError) => void,
  ) {
    this.video.ariaLabel = wording.text('camera');
    signal.addEventListener('abort', () => this.close());
    document.addEventListener('visibilitychange', () => document.hidden && this.close(), { signal });
  }

  close(): void {
    this.#session?.abort();
  }

  /** Return a button that opens the camera in `place`, and closes it. `use` runs when the camera shows a picture. */
  button(place: HTMLElement, use: (closed: AbortSignal) => void): HTMLElement {
    const toggle = async (): Promise<void> => {
      const wasOpen = node.ariaPressed === 'true';
      this.close();
      if (wasOpen) return;
      const session = (this.#session = new AbortController());
      const { signal } = session;
      node.ariaPressed = 'true';
      place.replaceChildren();
      signal.onabort = () => ((node.ariaPressed = 'false'), place.replaceChildren());
      try {
        const stream = await navigator.mediaDevices.getUserMedia({ video: { facingMode: 'environment' } });
        const track = stream.getTracks()[0]!;
        if (signal.aborted) return track.stop();
        signal.addEventListener('abort', () => track.stop());
        track.onended = () => session.abort();
        // People expect a mirror from a camera that faces them.
        this.video.style.scale = track.getSettings().facingMode === 'environment' ? '' : '-1 1';
        this.video.srcObject = stream;
        place.append(this.video);
        await this.video.play();
        if (!signal.aborted) use(signal);
      } catch {
        if (signal.aborted) return;
        session.abort();
        this.onError(new VisitorMistake('camera', this.wording.text('errorCamera')));
      }
    };
    const node = button(this.wording.text('camera'), toggle, 'camera');
    // Only secure pages may use a camera. A phone offers its own when the visitor chooses photos.
    return Object.assign(node, { ariaPressed: 'false', hidden: !navigator.mediaDevices });
  }

  /** Return a button that takes one picture for a click, and more while it is held. */
  shutter(onPicture: (picture: Blob) => void, closed: AbortSignal): HTMLElement {
    let timer: number | undefined;
    const release = (): void => clearInterval(timer);
    const take = (): void => {
      const canvas = h('canvas', '', { width: this.video.videoWidth, height: this.video.videoHeight });
      canvas.getContext('2d')!.drawImage(this.video, 0, 0);
      canvas.toBlob((picture) => picture && onPicture(picture), 'image/jpeg');
    };
    closed.addEventListener('abort', release);
    const node = button(this.wording.text('record'), take, 'primary');
    node.onpointerdown = (event) => (release(), event.button || (timer = window.setInterval(take, BURST_MS)));
    node.onpointerup = node.onpointerleave = node.onpointercancel = release;
    node.oncontextmenu = () => false;
    return node;
  }
}

/** Return the centre of a picture on a canvas, which a Content-Security-Policy cannot block. Null if it is unreadable. */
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
  const cellText = (cell: unknown): string => wording.name(String(cell ?? '')) || '–';
  const text = typeof example === 'string' ? example : Object.values(example).map(cellText).join(' · ');
  const start = [...text].slice(0, QUOTED).join('');
  return h('span', 'quote', {}, h('bdi', '', {}, start === text ? text : `${start}…`));
}

export function unreadable([first, ...others]: readonly Blob[], { text }: Wording<'errorPhoto'>): FedbusError {
  const more = others.length > 0 ? ` (+${others.length})` : '';
  return new VisitorMistake('examples', text('errorPhoto', { file: (first as File).name + more }));
}

/** Return the example in a line. Throws FedbusError, which names the line by `where`, if the model cannot take it. */
export function parseLine(line: string, { input, shape }: About, where: string): Example {
  if (input === 'texts') return line;
  const values = line.split(',').map((value) => Number(value.trim() || NaN));
  if (values.length === shape[0] && values.every(Number.isFinite)) return values;
  const wanted = shape[0] === 1 ? '1 number' : `${shape[0]} numbers with commas between them`;
  throw new FedbusError('examples', `${where} must have ${wanted}`, 'Correct the line.');
}

/** Return the form for a row or a vector. `onRow` receives a function that returns it, or throws FedbusError. */
export function rowForm(
  about: About,
  wording: Wording<keyof typeof FORMS | 'ask'>,
  onRow: (read: () => Example) => unknown,
): HTMLElement {
  const asker = h('button', 'button primary ask', {}, wording.text('ask'));
  if (about.columns === undefined) {
    const name = wording.text('numbers');
    const line = h('textarea', 'field', { rows: 2, placeholder: name, ariaLabel: name, required: true });
    return form(() => onRow(() => parseLine(line.value, about, 'the example')), line, asker);
  }
  const cells = about.columns.map((column) => ({ ...column, field: cellField(column, wording) }));
  const read = (): Example => Object.fromEntries(cells.map(({ name, field }) => [name, field.value]));
  const labels = cells.map(({ name, unit, field }) => {
    const inUnit = unit && ` (${wording.name(unit)})`;
    return h('label', '', {}, wording.name(name) + inUnit, field);
  });
  return form(() => onRow(read), ...labels, asker);
}

function cellField(
  { type, required, choices }: Field,
  wording: Wording<'otherChoice'>,
): HTMLInputElement | HTMLSelectElement {
  if (type === 'number' || type === 'date') return h('input', 'field', { type, required, step: 'any' });
  const options = [...new Set(['', ...choices])].map((choice) => new Option(wording.name(choice) || '–', choice));
  if (type === 'category' && !choices.includes('other')) options.push(new Option(wording.text('otherChoice'), 'other'));
  return h('select', 'field', { required }, ...options);
}

export const group = (name: string, part: string): HTMLElement =>
  h('div', `card ${part}`, { role: 'group', ariaLabel: name }, h('strong', 'name', {}, name));

/** The card with the examples of one class. */
export interface ClassCard {
  readonly name: string;
  readonly node: HTMLElement;
  count(): number;
  /** Throws FedbusError for a line that the model cannot take. */
  examples(about: About): Example[];
}

/** Return the card of a class. `onChange` receives an error for unreadable files, and null when the visitor adds more. */
export function classCard(
  name: string,
  input: About['input'],
  camera: Camera,
  wording: Wording<keyof typeof TEACHING | 'errorPhoto'>,
  onChange: (error?: FedbusError | null) => void,
): ClassCard {
  const { text } = wording;
  const answer = wording.name(name);
  const node = group(answer, 'class');
  if (input !== 'images') {
    const placeholder = text(input === 'vectors' ? 'numberLines' : 'textLines');
    const field = h('textarea', 'field', { rows: 5, placeholder, ariaLabel: text('examplesOf', { answer }) });
    field.oninput = () => onChange(null);
    node.append(field);
    const lines = (): string[] => field.value.split('\n').map((line) => line.trim());
    const examples = (about: About): Example[] =>
      lines().flatMap((line, at) => (line ? [parseLine(line, about, `line ${at + 1} of “${name}”`)] : []));
    return { name, node, examples, count: () => lines().filter(Boolean).length };
  }

  const pictures = new Map<Element, Blob>();
  const list = h('div', 'pictures');
  const add = async (files: readonly Blob[]): Promise<void> => {
    const failed = [];
    onChange(null);
    // One decoded photo can take 200 MB, so they take turns.
    for (const file of files) {
      const canvas = await thumbnail(file);
      if (canvas === null) {
        failed.push(file);
        continue;
      }
      const title = file instanceof File ? text('removeFile', { file: file.name }) : text('removePicture');
      const item = h('button', 'thumbnail', { title }, canvas);
      item.onclick = () => {
        ((item.nextSibling ?? item.previousSibling ?? chooser) as HTMLElement).focus();
        pictures.delete(item);
        item.remove();
        onChange();
      };
      pictures.set(item, file);
      list.prepend(item);
      onChange();
    }
    if (failed.length > 0) onChange(unreadable(failed, wording));
  };
  const chooser = photoChooser(node, text('choosePhotos'), true, add);
  const preview = h('div', 'preview');
  const opener = camera.button(preview, (closed) => preview.append(camera.shutter((one) => add([one]), closed)));
  node.append(h('div', 'buttons', {}, chooser, opener), preview, list, h('small', 'drop', {}, text('drop')));
  return { name, node, examples: () => [...pictures.values()], count: () => pictures.size };
}
