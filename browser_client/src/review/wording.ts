/** Words what is known about a photo. */
import { percent } from '../dashboard/format';
import type { ListedPhoto } from '../schemas/generated/review';
import { confirms, guessOf, type Labels, type View } from './views';

export type PhotoState = 'corrected' | 'confirmed' | 'folder' | 'carried' | 'unlabelled' | 'labeller';

export function stateOf(photo: ListedPhoto, labels: Labels): PhotoState {
  const correction = labels.corrections.get(photo.id);
  if (correction !== undefined) return confirms(photo, correction) ? 'confirmed' : 'corrected';
  if (photo.is_from_folder) return 'folder';
  if (guessOf(photo, labels) === null) return 'unlabelled';
  return labels.carried.has(photo.id) ? 'carried' : 'labeller';
}

/** Say who has given the photo's label. */
export function originOf(photo: ListedPhoto, labels: Labels): string {
  const stranded = labels.stranded.get(photo.id);
  if (stranded !== undefined) return `You said ${stranded}, which this run lacks`;
  if (photo.is_test && !labels.corrections.has(photo.id)) return 'A test photo, so it shows no guess';
  const probability = photo.probability === null ? '' : ` (${percent(photo.probability)})`;
  switch (stateOf(photo, labels)) {
    case 'corrected':
      return photo.label === null ? 'Labelled by you' : `By you. The first guess was ${photo.label}`;
    case 'confirmed':
      return 'Confirmed by you';
    case 'folder':
      if (photo.guess === null || photo.guess === photo.label) return 'From its folder';
      return `From its folder. The first guess is ${photo.guess}${probability}`;
    case 'carried':
      return `From your labels of similar photos`;
    case 'unlabelled':
      return photo.guess === null ? 'No first guess' : `An unsure first guess: ${photo.guess}${probability}`;
    case 'labeller':
      return `First guess${probability}`;
  }
}

export const baseName = (file: string): string => file.replace(/^.*[/\\]/s, '');

const VIEW_TITLES = {
  unchecked: 'Unchecked',
  all: 'All by class',
  unlabelled: 'No label',
  checked: 'Checked',
  tests: 'Test photos',
};
export const titleOf = (view: View): string => (view.kind === 'class' ? view.name : VIEW_TITLES[view.kind]);
