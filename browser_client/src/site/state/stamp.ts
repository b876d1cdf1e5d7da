/** Describes the owner's photos and labels at one moment, so that the page can count what is new since it last sent. */
import { quantity } from '../../dashboard/format';
import type { OwnLabel } from '../../schemas/generated/tab';

interface Stamped {
  /** Files are only ever added. A further file can label a photo by its folder. */
  readonly files: number;
  readonly labels: readonly (readonly [photo: string, label: string])[];
}

/** Return a text that is equal exactly if the files and the labels are. Their order does not count. */
export function stampOf(files: number, corrections: readonly OwnLabel[]): string {
  const given = corrections.flatMap(({ photo, label }) => (label === null ? [] : [[photo, label] as const]));
  const labels = given.sort(([first], [second]) => (first < second ? -1 : 1));
  return JSON.stringify({ files, labels } satisfies Stamped);
}

export const hasNewPhotos = (sent: string, now: string): boolean =>
  (JSON.parse(now) as Stamped).files > (JSON.parse(sent) as Stamped).files;

/** Name what `now` has beyond `sent`, as in "5 new labels and 20 new photos". Return null if they are equal. */
export function newsSince(sent: string, now: string): string | null {
  const before = JSON.parse(sent) as Stamped;
  const after = JSON.parse(now) as Stamped;
  const earlier = new Map(before.labels);
  const later = new Map(after.labels);
  const photos = [...new Set([...earlier.keys(), ...later.keys()])];
  const changed = photos.filter((photo) => earlier.get(photo) !== later.get(photo));
  const areAllNew = changed.every((photo) => !earlier.has(photo));

  const news = [];
  if (changed.length > 0) news.push(quantity(changed.length, areAllNew ? 'new labels' : 'changed labels'));
  if (after.files > before.files) news.push(quantity(after.files - before.files, 'new photos'));
  return news.length === 0 ? null : news.join(' and ');
}
