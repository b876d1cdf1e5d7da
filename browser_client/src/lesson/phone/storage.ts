/**
 * Stores what a pupil's phone needs after a reload during a school lesson. Reloads are common, because a phone may
 * discard the tab while the camera is open. The seat is kept for all tabs. The photos belong to one tab, and vanish
 * when it closes.
 */
import { fromBase64 } from '../../schemas/bytes';
import { type Check, flag, integer, list, optional, parseJson, record, text } from '../../schemas/checks';
import { MOST_THINGS } from '../../schemas/generated/lesson';
import { forgetCrashes } from '../../training/crashes';

const SEAT = 'fedbus.lesson.seat';
const PHOTOS = 'fedbus.lesson.photos';
/** The most base64 characters of a stored photo. Photos are shrunk first, and then need about a fortieth of this. */
const MAX_CHARACTERS = 2 ** 20;

/** A phone's membership in a lesson: the code with which it joined, and the token that it got. */
export interface KeptSeat {
  readonly code: string;
  readonly token: string;
  /** Whether one of the phone's tabs has photos. */
  readonly hasPhotos?: boolean | null;
}
const KeptSeat = record({ code: text(), token: text(), hasPhotos: optional(flag) });
const KeptPhotos = record({
  code: text(),
  photos: list(record({ thing: text(), at: integer(0, MOST_THINGS), base64: text(null, MAX_CHARACTERS) })),
});

export interface Photo {
  /** The name of the class that the photo shows. */
  readonly thing: string;
  /** The index of that class in the lesson's list. It stays the same if the teacher corrects the name. */
  readonly at: number;
  readonly jpeg: Blob;
  readonly base64: string;
}

export async function photoOf(thing: string, classIndex: number, jpeg: Blob): Promise<Photo> {
  const characters = Array.from(new Uint8Array(await jpeg.arrayBuffer()), (byte) => String.fromCharCode(byte));
  return { thing, at: classIndex, jpeg, base64: btoa(characters.join('')) };
}

export const keptSeat = (): KeptSeat | null => read(() => localStorage.getItem(SEAT), KeptSeat);

export const keepSeat = (seat: KeptSeat): void => attempt(() => localStorage.setItem(SEAT, JSON.stringify(seat)));

/** Return the photos of this lesson, and delete those of another. */
export function keptPhotos({ code }: KeptSeat): readonly Photo[] {
  const kept = read(() => sessionStorage.getItem(PHOTOS), KeptPhotos);
  if (kept?.code === code)
    return kept.photos.map((photo) => ({ ...photo, jpeg: new Blob([fromBase64(photo.base64)]) }));
  forgetPhotos();
  return [];
}

/** Store this tab's photos. Also note in the seat whether there are any, unless another tab has replaced the seat. */
export function keepPhotos({ code, token }: KeptSeat, all: readonly Photo[]): void {
  if (keptSeat()?.token === token) keepSeat({ code, token, hasPhotos: all.length > 0 });
  const photos = all.map(({ thing, at, base64 }) => ({ thing, at, base64 }));
  attempt(() => sessionStorage.setItem(PHOTOS, JSON.stringify({ code, photos })));
}

export const forgetPhotos = (): void => attempt(() => sessionStorage.removeItem(PHOTOS));

/** Delete all that the lesson has stored. Another tab may have a seat in the next lesson already, and that one stays. */
export function forget({ token }: KeptSeat): void {
  forgetPhotos();
  forgetCrashes();
  if (keptSeat()?.token === token) localStorage.removeItem(SEAT);
}

/** Return a stored value, or null if it is missing or damaged, or if the browser blocks storage. */
function read<T>(get: () => string | null, check: Check<T>): T | null {
  try {
    return parseJson(get() ?? '', check, 'storage');
  } catch {
    return null;
  }
}

function attempt(change: () => void): void {
  try {
    change();
  } catch {
    // The storage is blocked or full. The lesson works without it, until the page reloads.
  }
}
