/** Chooses and orders the photos of each view. */
import type { ListedPhoto } from '../schemas/generated/review';

/** The class that the person has given each checked photo, by its id. */
export type Corrections = ReadonlyMap<string, string>;

export type View =
  { readonly kind: 'unchecked' | 'all' | 'unlabelled' | 'checked' } | { readonly kind: 'class'; readonly name: string };

export interface Section {
  /** The heading. A view with one section needs none. */
  readonly title: string | null;
  readonly photos: readonly ListedPhoto[];
}

export const NO_LABEL = 'No label';

export const labelOf = (photo: ListedPhoto, corrections: Corrections): string | null =>
  corrections.get(photo.id) ?? photo.label;

/** Return whether a person has given the photo's label, on this page or through its folder. */
export const isByPerson = (photo: ListedPhoto, corrections: Corrections): boolean =>
  corrections.has(photo.id) || photo.is_from_folder;

/** Return whether a person who gives a photo this class agrees with its label, or else with the labeller's guess. */
export const confirms = (photo: ListedPhoto, label: string): boolean => label === (photo.label ?? photo.guess);

/** Without probabilities, the photos cannot be ordered by doubt. */
export const hasDoubts = (photos: readonly ListedPhoto[], corrections: Corrections): boolean =>
  photos.some((photo) => photo.doubt !== null && !isByPerson(photo, corrections));

export const firstView = (photos: readonly ListedPhoto[], corrections: Corrections): View => ({
  kind: hasDoubts(photos, corrections) ? 'unchecked' : 'all',
});

export function sectionsOf(
  view: View,
  photos: readonly ListedPhoto[],
  classes: readonly string[],
  corrections: Corrections,
): readonly Section[] {
  const ordered = doubtfulFirst(photos, corrections);
  const only = (isShown: (photo: ListedPhoto) => boolean): Section[] => [
    { title: null, photos: ordered.filter(isShown) },
  ];
  switch (view.kind) {
    case 'unchecked':
      return only((photo) => !isByPerson(photo, corrections));
    case 'checked':
      return only((photo) => corrections.has(photo.id));
    case 'unlabelled':
      return only((photo) => labelOf(photo, corrections) === null);
    case 'class':
      return only((photo) => labelOf(photo, corrections) === view.name);
    case 'all': {
      const byLabel = new Map<string | null, ListedPhoto[]>([null, ...classes].map((name) => [name, []]));
      for (const photo of ordered) byLabel.get(labelOf(photo, corrections))?.push(photo);
      const filled = [...byLabel].filter(([, members]) => members.length > 0);
      return filled.map(([name, members]) => ({ title: name ?? NO_LABEL, photos: members }));
    }
  }
}

function doubtfulFirst(photos: readonly ListedPhoto[], corrections: Corrections): ListedPhoto[] {
  const doubtOf = (photo: ListedPhoto): number => {
    if (isByPerson(photo, corrections)) return -1;
    return photo.doubt ?? (photo.label === null ? 1 : 0);
  };
  const rated = photos.map((photo) => ({ photo, doubt: doubtOf(photo) }));
  return rated.sort((first, second) => second.doubt - first.doubt).map(({ photo }) => photo);
}

export interface Counts {
  /** Photos of each class. The key null has those without a label. */
  readonly byLabel: ReadonlyMap<string | null, number>;
  readonly corrected: number;
  readonly confirmed: number;
  /** Photos that no person has labelled. */
  readonly open: number;
}

export function countsOf(photos: readonly ListedPhoto[], corrections: Corrections): Counts {
  const byLabel = new Map<string | null, number>();
  const counts = { byLabel, corrected: 0, confirmed: 0, open: 0 };
  for (const photo of photos) {
    const label = labelOf(photo, corrections);
    byLabel.set(label, (byLabel.get(label) ?? 0) + 1);
    const given = corrections.get(photo.id);
    if (given !== undefined) counts[confirms(photo, given) ? 'confirmed' : 'corrected'] += 1;
    if (!isByPerson(photo, corrections)) counts.open += 1;
  }
  return counts;
}
