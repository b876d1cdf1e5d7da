/** Words what is known about a photo. */
import { percent } from '../dashboard/format';
import type { ListedPhoto } from '../schemas/generated/review';
import { confirms, type Corrections, type View } from './views';

export type PhotoState = 'corrected' | 'confirmed' | 'folder' | 'unlabelled' | 'labeller';

export function stateOf(photo: ListedPhoto, corrections: Corrections): PhotoState {
  const correction = corrections.get(photo.id);
  if (correction !== undefined) return confirms(photo, correction) ? 'confirmed' : 'corrected';
  if (photo.is_from_folder) return 'folder';
  return photo.label === null ? 'unlabelled' : 'labeller';
}

/** Say who has given the photo's label. */
export function originOf(photo: ListedPhoto, corrections: Corrections): string {
  const probability = photo.probability === null ? '' : ` (${percent(photo.probability)})`;
  switch (stateOf(photo, corrections)) {
    case 'corrected':
      return photo.label === null ? 'Labelled by you' : `Corrected by you from ${photo.label}`;
    case 'confirmed':
      return 'Confirmed by you';
    case 'folder':
      if (photo.guess === null || photo.guess === photo.label) return 'From its folder';
      return `From its folder. The labeller says ${photo.guess}${probability}`;
    case 'unlabelled':
      return photo.guess === null ? 'The labeller named no class' : `The labeller guesses ${photo.guess}${probability}`;
    case 'labeller':
      return `From the labeller${probability}`;
  }
}

export const baseName = (file: string): string => file.slice(file.lastIndexOf('/') + 1);

const VIEW_TITLES = { unchecked: 'Unchecked', all: 'All by class', unlabelled: 'No label', checked: 'Checked' };
export const titleOf = (view: View): string => (view.kind === 'class' ? view.name : VIEW_TITLES[view.kind]);
