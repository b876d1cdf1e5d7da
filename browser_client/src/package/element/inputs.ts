/** The fields in which a visitor gives examples: pictures from files or the camera, and lines of text or numbers. */
import { drawCentre } from '../../training/shrink';
import { type About, type Example, FedbusError, type Field } from '../client';
import { button, counted, h } from './view';

/** Pixels of a thumbnail's side, enough for a screen with double density. */
const THUMBNAIL = 112;
/** Milliseconds between two pictures while the visitor holds the button. */
const BURST_MS = 250;

/** The element's one camera. It shows its picture in the field that has opened it. */
export class Camera {
  readonly video = h('video', 'video', { autoplay: true, muted: true, playsInline: true, ariaLabel: 'Camera' });
  #session: AbortController | null = null;

  constructor(
    signal: AbortSignal,
    private readonly onError: (error: FedbusError) => void,
  ) {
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
        this.onError(
          new FedbusError('camera', 'the camera is not available', 'Allow it for this page, or choose photos.'),
        );
      }
    };
    const node = button('Camera', toggle, 'camera');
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
    const node = button('Click or hold to record', take, 'primary');
    node.onpointerdown = (event) => (release(), event.button || (timer = window.setInterval(take, BURST_MS)));
    node.onpointerup = node.onpointerleave = node.onpointercancel = release;
    node.oncontextmenu = () => false;
    return node;
  }
}

/** Return a button that asks for pictures. The visitor can also drop them on `area`. */
export function photoChooser(area: HTMLElement, multiple: boolean, onFiles: (files: File[]) => void): HTMLElement {
  const input = h('input', '', { type: 'file', accept: 'image/*', multiple, hidden: true });
  area.append(input);
  input.onchange = () => (onFiles([...input.files!]), (input.value = ''));
  area.ondragover = () => (area.part.add('dropping'), false);
  area.ondragleave = () => area.part.remove('dropping');
  area.ondrop = (event) => (area.part.remove('dropping'), onFiles([...event.dataTransfer!.files]), false);
  return button(multiple ? 'Choose photos' : 'Choose a photo', () => input.click(), 'upload');
}

/** Return the centre of a picture on a canvas, which a Content-Security-Policy cannot block. Null if it is unreadable. */
export async function thumbnail(picture: Blob, side = THUMBNAIL): Promise<HTMLCanvasElement | null> {
  const bitmap = await createImageBitmap(picture).catch(() => null);
  if (bitmap === null) return null;
  const canvas = h('canvas', 'picture', { width: side, height: side });
  drawCentre(canvas.getContext('2d')!, bitmap);
  return canvas;
}

export function unreadable([first, ...others]: readonly Blob[]): FedbusError {
  const more = others.length > 0 ? ` and ${counted(others.length, 'other file')}` : '';
  return new FedbusError('examples', `this browser cannot read “${(first as File).name}”${more}`, 'Use JPEG or PNG.');
}

/** Return the example in a line. Throws FedbusError, which names the line by `where`, if the model cannot take it. */
export function parseLine(line: string, { input, shape }: About, where: string): Example {
  if (input === 'texts') return line;
  const values = line.split(',').map((value) => Number(value.trim() || NaN));
  if (values.length === shape[0] && values.every(Number.isFinite)) return values;
  throw new FedbusError('examples', `${where} must have ${counted(shape[0]!, 'number')}`, 'Put commas between them.');
}

/** Return the field for one example of a model. `onExample` receives a function that returns it, or throws FedbusError. */
export function exampleField(about: About, onExample: (read: () => Example) => unknown): HTMLElement {
  const { input, columns } = about;
  if (input === 'images') {
    const area = h('div', '');
    area.appendChild(photoChooser(area, false, ([file]) => file && onExample(() => file))).part.add('primary');
    return area;
  }
  const name = input === 'texts' ? 'Your text' : 'Numbers with commas';
  const line = h('textarea', 'field', { rows: 3, placeholder: name, ariaLabel: name, required: true });
  const cells = columns?.map((column) => ({ ...column, field: cellField(column) }));
  const read = (): Example =>
    cells
      ? Object.fromEntries(cells.map(({ name, field }) => [name, field.value]))
      : parseLine(line.value, about, 'the example');
  const fields = cells?.map(({ name, unit, field }) => h('label', '', {}, unit ? `${name} (${unit})` : name, field));
  const onsubmit = (): boolean => (onExample(read), false);
  return h('form', 'form', { onsubmit }, ...(fields ?? [line]), h('button', 'button primary', {}, 'Ask the model'));
}

function cellField({ type, required, choices }: Field): HTMLInputElement | HTMLSelectElement {
  if (type === 'number' || type === 'date') return h('input', 'field', { type, required, step: 'any' });
  const all = new Set(['', ...choices, ...(type === 'category' ? ['other'] : [])]);
  return h('select', 'field', { required }, ...[...all].map((choice) => new Option(choice || '–', choice)));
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
  onChange: (error?: FedbusError | null) => void,
): ClassCard {
  const node = group(name, 'class');
  if (input !== 'images') {
    const placeholder = `One example per line${input === 'vectors' ? ', as numbers with commas' : ''}`;
    const field = h('textarea', 'field', { rows: 5, placeholder, ariaLabel: `Examples of ${name}` });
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
      const title = `Remove ${file instanceof File ? file.name : 'this picture'}`;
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
    if (failed.length > 0) onChange(unreadable(failed));
  };
  const chooser = photoChooser(node, true, add);
  const preview = h('div', 'preview');
  const opener = camera.button(preview, (closed) => preview.append(camera.shutter((one) => add([one]), closed)));
  node.append(
    h('div', 'buttons', {}, chooser, opener),
    preview,
    list,
    h('small', 'drop', {}, 'Or drop pictures here.'),
  );
  return { name, node, examples: () => [...pictures.values()], count: () => pictures.size };
}
