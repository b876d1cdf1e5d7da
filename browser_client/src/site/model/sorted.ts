/** The owner's photos as the shared model sorts them: by class for the page, and by file for a spreadsheet. */
import { counted, quantity } from '../../dashboard/format';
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

/** Return a shelf for each class, the fullest first. Each begins with the photos that differ from their labels. */
export function shelvesOf(photos: readonly SortedPhoto[], classes: readonly string[]): Shelf[] {
  const ordered = [...photos].sort(
    (a, b) => Number(differsFromLabel(b)) - Number(differsFromLabel(a)) || b.probability - a.probability,
  );
  const shelves = new Map(classes.map((name) => [name, [] as SortedPhoto[]]));
  for (const photo of ordered) shelves.get(photo.predicted)!.push(photo);
  return [...shelves].map(([name, photos]) => ({ name, photos })).sort((a, b) => b.photos.length - a.photos.length);
}

/** Say for how many of the labelled photos the model gives another class. It is empty if no photo has a label. */
export function conflictsText(photos: readonly SortedPhoto[]): string {
  const labelled = photos.filter(({ label }) => label !== null).length;
  if (labelled === 0) return '';
  const conflicts = photos.filter(differsFromLabel).length;
  if (conflicts === 0) return 'The model agrees with each of your labels.';
  const share = `${counted(conflicts)} of your ${quantity(labelled, 'labels')}`;
  return `The model disagrees with ${share}. Such photos come first in each class.`;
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
