/** The buttons that give the chosen photo a class. */
import type { JSX } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { counted } from '../dashboard/format';
import type { ListedPhoto } from '../schemas/generated/review';
import type { Session } from './session';
import { labelOf } from './views';

/** Most classes that get a button. The search finds the others. */
export const MOST_BUTTONS = 50;

interface Props {
  session: Session;
  photo: ListedPhoto;
  classes: readonly string[];
  /** The place of the class that Enter gives during a search. */
  marked?: number | null;
  onGive: (name: string) => void;
}

export function ClassButtons({ session, photo, classes, marked = null, onGive }: Props): JSX.Element {
  const list = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    list.current!.scrollTo(0, 0);
    list.current!.querySelector('[aria-current=true]')?.scrollIntoView({ block: 'nearest' });
  }, [photo, marked, classes.length]);
  const label = labelOf(photo, session);
  const keyOf = (place: number): string | null => {
    if (marked === null) return session.choices.keyOf(place);
    return place === marked ? 'Enter' : null;
  };
  const button = (name: string, place: number): JSX.Element => (
    <button
      type="button"
      class="quiet"
      key={name}
      aria-pressed={name === label}
      aria-current={place === marked}
      onClick={() => onGive(name)}
      // The keyboard stays with the photos.
      onMouseDown={(press) => press.preventDefault()}
    >
      <bdi>{name}</bdi>
      {keyOf(place) !== null && <kbd>{keyOf(place)}</kbd>}
    </button>
  );
  return (
    <div class="choices" ref={list} role="group" aria-label="Give it this class">
      {classes.slice(0, MOST_BUTTONS).map(button)}
      {classes.length === 0 && <small>No class has this text in its name.</small>}
      {classes.length > MOST_BUTTONS && <small>Type to find {counted(classes.length - MOST_BUTTONS)} more.</small>}
    </div>
  );
}
