/** The owner's photos as the shared model sorts them: by class for the page, and by file for a spreadsheet. */
import { textCell } from '../../tables/text_cell';

export interface Prediction {
  readonly predicted: string;
  readonly probability: number;
}

export interface SortedPhoto extends Prediction {
  readonly id: string;
  /** The paths of the photo and of its copies. */
  readonly files: readonly string[];
  /** The class that the owner has given it, by a label or a folder. */
  readonly label: string | null;
}

export interface Shelf {
  readonly name: string;
  readonly photos: readonly SortedPhoto[];
}

/** Without this mark, Excel does not read the file as UTF-8. */
const BYTE_ORDER_MARK = '\uFEFF';
const HEADER = 'file,class,probability,your_label';
const BY_NAME = new Intl.Collator('en', { numeric: true });

export const differsFromLabel = ({ label, predicted }: SortedPhoto): boolean => label !== null && label !== predicted;

/** Return a shelf for each class, the fullest first. The surest photos come first in each. */
export function shelvesOf(photos: readonly SortedPhoto[], classes: readonly string[]): Shelf[] {
  const surest = [...photos].sort((a, b) => b.probability - a.probability);
  const shelves = new Map(classes.map((name) => [name, [] as SortedPhoto[]]));
  for (const photo of surest) shelves.get(photo.predicted)!.push(photo);
  return [...shelves].map(([name, photos]) => ({ name, photos })).sort((a, b) => b.photos.length - a.photos.length);
}

/** Return a row for each file. The first three columns are those of `fedbus model predict`. */
export function predictionsCsv(photos: readonly SortedPhoto[]): string {
  const byFile = photos.flatMap((photo) => photo.files.map((file) => ({ file, photo })));
  byFile.sort((a, b) => BY_NAME.compare(a.file, b.file));
  const rows = byFile.map(({ file, photo: { predicted, probability, label } }) =>
    [textCell(file), textCell(predicted), probability.toFixed(4), textCell(label ?? '')].join(','),
  );
  return `${BYTE_ORDER_MARK}${[HEADER, ...rows].join('\n')}\n`;
}
