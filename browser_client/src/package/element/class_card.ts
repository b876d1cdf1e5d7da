/**
 * The card of `<fedbus-client>` in which a visitor collects the examples of one class, to train a model on them in the
 * browser (teaching.ts).
 */
import type { About, Example, FedbusError } from '../client';
import type { TEACHING } from '../words/english';
import type { Wording } from '../words/wording';
import type { Camera } from './camera';
import { button, group, h, photoChooser } from './dom';
import { thumbnail, unreadable } from './example_view';
import { parseLine } from './row_form';

export interface ClassCard {
  readonly name: string;
  readonly node: HTMLElement;
  count(): number;
  /** Return the examples for the model that `about` describes. Throws FedbusError for a line that it cannot take. */
  examples(about: About): Example[];
}

type CardWording = Wording<keyof typeof TEACHING | 'errorPhoto'>;
/**
 * Called at each change. It receives an error for unreadable files, null if an earlier error no longer applies, and no
 * argument if the shown error is to stay as it is.
 */
type OnChange = (error?: FedbusError | null) => void;

/** Return a card that takes one text or vector in each line. */
export function linesCard(name: string, input: About['input'], wording: CardWording, onChange: OnChange): ClassCard {
  const { text } = wording;
  // The phrases call the displayed name of a class an answer.
  const answer = wording.name(name);
  const node = group(answer, 'class');
  const placeholder = text(input === 'vectors' ? 'numberLines' : 'textLines');
  const field = h('textarea', 'field', { rows: 5, placeholder, ariaLabel: text('examplesOf', { answer }) });
  field.oninput = () => onChange(null);
  node.append(field);
  const lines = (): string[] => field.value.split('\n').map((line) => line.trim());
  const examples = (about: About): Example[] =>
    lines().flatMap((line, index) => {
      if (line === '') return [];
      return [parseLine(line, about, `line ${index + 1} of “${name}”`)];
    });
  return { name, node, examples, count: () => lines().filter(Boolean).length };
}

/** Return a card that takes pictures from files or the camera. A click on a thumbnail removes it, until an undo. */
export function picturesCard(name: string, camera: Camera, wording: CardWording, onChange: OnChange): ClassCard {
  const { text } = wording;
  const node = group(wording.name(name), 'class');
  const pictures = new Map<Element, Blob>();
  const list = h('div', 'pictures');
  /** The removed pictures, each with the thumbnail that followed it. One from the camera exists nowhere else. */
  const removed: { item: HTMLElement; picture: Blob; next: Node | null }[] = [];

  const restoreLast = (): void => {
    const { item, picture, next } = removed.pop()!;
    list.insertBefore(item, next);
    pictures.set(item, picture);
    undo.hidden = removed.length === 0;
    if (undo.hidden) item.focus();
    onChange();
  };
  const undo = button(text('undoRemove'), restoreLast, 'quiet');
  undo.hidden = true;

  const remove = (item: HTMLElement): void => {
    removed.push({ item, picture: pictures.get(item)!, next: item.nextSibling });
    undo.hidden = false;
    // Move the focus first, or a visitor with a keyboard would lose it with the removed button.
    const neighbour = item.nextSibling ?? item.previousSibling ?? chooser;
    (neighbour as HTMLElement).focus();
    pictures.delete(item);
    item.remove();
    onChange();
  };

  const add = async (files: readonly Blob[]): Promise<void> => {
    const failed = [];
    onChange(null);
    // One decoded photo can take 200 MB, so the files are decoded one after the other.
    for (const file of files) {
      const canvas = await thumbnail(file);
      if (canvas === null) {
        failed.push(file);
        continue;
      }
      const title = file instanceof File ? text('removeFile', { file: file.name }) : text('removePicture');
      const item = h('button', 'thumbnail', { title }, canvas);
      item.onclick = () => remove(item);
      pictures.set(item, file);
      list.prepend(item);
      onChange();
    }
    if (failed.length > 0) onChange(unreadable(failed, wording));
  };

  const chooser = photoChooser(node, text('choosePhotos'), true, add);
  const preview = h('div', 'preview');
  const opener = camera.button(preview, (closed) => {
    const shutter = camera.shutter((picture) => add([picture]), closed);
    preview.append(shutter);
  });
  node.append(h('div', 'buttons', {}, chooser, opener), preview, list, h('small', 'drop', {}, text('drop')), undo);
  return { name, node, examples: () => [...pictures.values()], count: () => pictures.size };
}
