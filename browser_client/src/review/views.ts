/** Chooses and orders the photos of each view. */
import type { ListedPhoto, Review } from '../schemas/generated/review';

/** The class that the person has given each checked photo, by its id. */
export type Corrections = ReadonlyMap<string, string>;

export interface Labels {
  readonly corrections: Corrections;
  /** The person's labels whose class the run lacks, by photo. These photos count as unchecked. */
  readonly stranded: ReadonlyMap<string, string>;
  /** The classes that the person's labels have carried over, by photo, where they differ from the labeller's. */
  readonly carried: ReadonlyMap<string, string | null>;
}

export type View =
  | { readonly kind: 'unchecked' | 'all' | 'unlabelled' | 'checked' | 'tests' }
  | { readonly kind: 'class'; readonly name: string };

export interface Section {
  /** The heading. A view with one section needs none. */
  readonly title: string | null;
  readonly photos: readonly ListedPhoto[];
}

/** Most classes that are named although no photo has them. Of ImageNet's thousand, a folder has only a few. */
const MOST_EMPTY_CLASSES = 50;

export const NO_LABEL = 'No label';

/** Copies of a photo share their id, and a phone can give different photos the same file name. */
export const identityOf = ({ id, file }: ListedPhoto): string => `${id} ${file}`;

export const isSame = (photo: ListedPhoto, other: ListedPhoto | null): boolean =>
  photo.id === other?.id && photo.file === other.file;

/** Return the photo's class without its correction. */
export const guessOf = (photo: ListedPhoto, { carried }: Labels): string | null =>
  carried.has(photo.id) ? carried.get(photo.id)! : photo.label;

export const labelOf = (photo: ListedPhoto, labels: Labels): string | null =>
  labels.corrections.get(photo.id) ?? guessOf(photo, labels);

/** Return whether a person has given the photo's label, on this page or through its folder. */
export const isByPerson = (photo: ListedPhoto, corrections: Corrections): boolean =>
  corrections.has(photo.id) || photo.is_from_folder;

/** Return whether a person who gives a photo this class agrees with its label, or else with the labeller's guess. */
export const confirms = (photo: ListedPhoto, label: string): boolean => label === (photo.label ?? photo.guess);

/** Without probabilities, the order says little. */
export const hasOrder = (photos: readonly ListedPhoto[], corrections: Corrections): boolean =>
  photos.some((photo) => photo.probability !== null && !isByPerson(photo, corrections));

export const firstView = (photos: readonly ListedPhoto[], corrections: Corrections): View => ({
  kind: hasOrder(photos, corrections) ? 'unchecked' : 'all',
});

export function sectionsOf(
  view: View,
  ordered: readonly ListedPhoto[],
  classes: readonly string[],
  labels: Labels,
): readonly Section[] {
  const { corrections } = labels;
  const only = (isShown: (photo: ListedPhoto) => boolean): Section[] => [
    { title: null, photos: ordered.filter(isShown) },
  ];
  switch (view.kind) {
    case 'unchecked':
      return only((photo) => !isByPerson(photo, corrections));
    case 'checked':
      return only((photo) => corrections.has(photo.id));
    case 'unlabelled':
      return only((photo) => labelOf(photo, labels) === null);
    case 'class':
      return only((photo) => labelOf(photo, labels) === view.name);
    case 'tests':
      return only((photo) => photo.is_test);
    case 'all': {
      const byLabel = new Map<string | null, ListedPhoto[]>([null, ...classes].map((name) => [name, []]));
      for (const photo of ordered) byLabel.get(labelOf(photo, labels))?.push(photo);
      const filled = [...byLabel].filter(([, members]) => members.length > 0);
      return filled.map(([name, members]) => ({ title: name ?? NO_LABEL, photos: members }));
    }
  }
}

/** Return the shown photos in a new order. Those for which `stays` holds keep their positions. */
export function reordered(
  shown: readonly ListedPhoto[],
  ordered: readonly ListedPhoto[],
  stays: (photo: ListedPhoto, position: number) => boolean,
): ListedPhoto[] {
  const free = new Set(shown.filter((photo, position) => !stays(photo, position)));
  const arriving = ordered.filter((photo) => free.has(photo)).values();
  return shown.map((photo) => (free.has(photo) ? arriving.next().value! : photo));
}

export interface Counts {
  /** Photos of each class. The key null has those without a label. */
  readonly byLabel: ReadonlyMap<string | null, number>;
  readonly corrected: number;
  readonly confirmed: number;
  /** Photos that no person has labelled. */
  readonly open: number;
}

export function countsOf(photos: readonly ListedPhoto[], labels: Labels): Counts {
  const { corrections } = labels;
  const byLabel = new Map<string | null, number>();
  const counts = { byLabel, corrected: 0, confirmed: 0, open: 0 };
  for (const photo of photos) {
    const label = labelOf(photo, labels);
    byLabel.set(label, (byLabel.get(label) ?? 0) + 1);
    const given = corrections.get(photo.id);
    if (given !== undefined) counts[confirms(photo, given) ? 'confirmed' : 'corrected'] += 1;
    if (!isByPerson(photo, corrections)) counts.open += 1;
  }
  return counts;
}

/** Return how many photos belong in a view. An open view also keeps showing those that have just left it. */
export function sizeOf(view: View, counts: Counts, review: Review): number {
  switch (view.kind) {
    case 'unchecked':
      return counts.open;
    case 'checked':
      return counts.corrected + counts.confirmed;
    case 'unlabelled':
      return counts.byLabel.get(null) ?? 0;
    case 'class':
      return counts.byLabel.get(view.name) ?? 0;
    case 'all':
      return review.photos.length;
    case 'tests':
      return review.tests.length;
  }
}

/** Return the classes that are worth naming. */
export function namedClasses(classes: readonly string[], { byLabel }: Counts): readonly string[] {
  const filled = classes.filter((name) => byLabel.has(name));
  return classes.length - filled.length > MOST_EMPTY_CLASSES ? filled : classes;
}
