/** The chosen photo, and the classes that one click or key gives it. */
import type { JSX, RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ListedPhoto } from '../schemas/generated/review';
import { KEYED_CHOICES } from './choices';
import { ClassButtons, MOST_BUTTONS } from './class_buttons';
import type { Session } from './session';
import { Thumbnail } from './thumbnail';
import { labelOf, NO_LABEL } from './views';
import { originOf, stateOf } from './wording';

interface PhotoProps {
  session: Session;
  photo: ListedPhoto;
}

interface PanelProps extends PhotoProps {
  field: RefObject<HTMLInputElement | null>;
  onEnlarge: () => void;
  /** Called when the keyboard should return to the grid. */
  onDone: () => void;
}

/** What the person has typed, and the place of the match that Enter gives. */
const NO_SEARCH = { query: '', marked: 0 };

export function Panel({ session, photo, field, onEnlarge, onDone }: PanelProps): JSX.Element {
  const { choices, review } = session;
  const [search, drawSearch] = useState(NO_SEARCH);
  // Keys may come faster than drawings.
  const latest = useRef(search);
  const setSearch = (next: typeof search): void => drawSearch((latest.current = next));
  useLayoutEffect(() => {
    // In the grid, Enter confirms. So a search ends when the keyboard goes there.
    const end = ({ target }: Event): void => {
      if ((target as Element).closest('.panel') === null) setSearch(NO_SEARCH);
    };
    document.addEventListener('focusin', end);
    document.addEventListener('pointerdown', end);
    return () => {
      document.removeEventListener('focusin', end);
      document.removeEventListener('pointerdown', end);
    };
  }, []);
  const isSearching = search.query.trim() !== '';
  const offered = isSearching ? choices.matching(search.query) : choices.for(photo, review.photos, session);

  const leave = (): void => {
    setSearch(NO_SEARCH);
    field.current!.value = '';
    onDone();
  };
  const give = (name: string): void => {
    session.correct(name);
    leave();
  };
  const onSearchKey = (event: KeyboardEvent): void => {
    if (event.isComposing) return;
    const { query, marked } = latest.current;
    const matches = choices.matching(query).slice(0, MOST_BUTTONS);
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step !== undefined && matches.length > 0) {
      event.preventDefault();
      setSearch({ query, marked: (marked + step + matches.length) % matches.length });
    }
    if (event.key === 'Escape') leave();
    if (event.key !== 'Enter' || event.repeat) return;
    if (query.trim() === '') {
      session.confirm();
      leave();
    } else if (matches[marked] !== undefined) give(matches[marked]);
  };
  return (
    <section class="panel" aria-label="Chosen photo">
      <button type="button" class="enlarge" aria-label="Enlarge the photo" onClick={onEnlarge}>
        <Thumbnail photo={photo.id} />
      </button>
      <About session={session} photo={photo} />
      <div class="verdict">
        <Verdict session={session} photo={photo} hasKeys={!isSearching} onDone={leave} />
        <input
          ref={field}
          type="search"
          class={review.classes.length > KEYED_CHOICES ? '' : 'wide'}
          aria-label="Find a class"
          placeholder="Find a class"
          autocomplete="off"
          value={search.query}
          onInput={(event) => setSearch({ query: event.currentTarget.value, marked: 0 })}
          onKeyDown={onSearchKey}
        />
      </div>
      <ClassButtons
        {...{ session, photo }}
        classes={offered}
        marked={isSearching ? search.marked : null}
        onGive={give}
      />
    </section>
  );
}

export const About = ({ session, photo }: PhotoProps): JSX.Element => (
  <div class="about" data-state={stateOf(photo, session)}>
    <h2>
      <bdi class="label">{labelOf(photo, session) ?? NO_LABEL}</bdi>
    </h2>
    <small title={originOf(photo, session)}>{originOf(photo, session)}</small>
    <bdi class="file" title={photo.file}>
      {photo.file}
    </bdi>
  </div>
);

function Verdict({
  session,
  photo,
  hasKeys,
  onDone,
}: PhotoProps & { hasKeys: boolean; onDone: () => void }): JSX.Element {
  const isChecked = session.corrections.has(photo.id);
  const label = labelOf(photo, session);
  const act = (): void => {
    if (isChecked) session.takeBack();
    else session.confirm();
    onDone();
  };
  if (isChecked) {
    return (
      <button type="button" class="quiet" onClick={act}>
        Take back {hasKeys && <kbd>Del</kbd>}
      </button>
    );
  }
  return (
    <button type="button" id="confirm" disabled={(label ?? photo.guess) === null} onClick={act}>
      {label === null && photo.guess !== null ? 'Accept' : 'Confirm'} {hasKeys && <kbd>Enter</kbd>}
    </button>
  );
}
