/** The chosen photo, and the classes that one click or key gives it. */
import type { JSX, RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../dashboard/format';
import type { ListedPhoto } from '../schemas/generated/review';
import { KEYED_CHOICES } from './choices';
import type { Session } from './session';
import { Thumbnail } from './thumbnail';
import { labelOf, NO_LABEL } from './views';
import { originOf, stateOf } from './wording';

/** Most classes that get a button. The search finds the others. */
const MOST_BUTTONS = 50;

interface PanelProps {
  session: Session;
  photo: ListedPhoto;
  search: RefObject<HTMLInputElement | null>;
  onEnlarge: () => void;
  /** Called when the keyboard should return to the grid. */
  onDone: () => void;
}

export function Panel({ session, photo, search, onEnlarge, onDone }: PanelProps): JSX.Element {
  const { corrections, choices, review } = session;
  const [query, setQuery] = useState('');
  const list = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => list.current!.scrollTo(0, 0), [photo, query]);
  const label = labelOf(photo, corrections);
  const isSearching = query.trim() !== '';
  const offered = isSearching ? choices.matching(query) : choices.for(photo, review.photos, corrections);

  const leave = (): void => {
    setQuery('');
    onDone();
  };
  const give = (name: string): void => {
    session.correct(name);
    leave();
  };
  const onSearchKey = (event: KeyboardEvent): void => {
    // The field may be ahead of the last drawing if the person types fast.
    const typed = search.current!.value;
    const [best] = typed.trim() === '' ? [] : choices.matching(typed);
    if (event.key === 'Escape') leave();
    if (event.key === 'Enter' && !event.isComposing && best !== undefined) give(best);
  };
  const keyOf = (index: number): string | null => {
    if (isSearching) return index === 0 ? 'Enter' : null;
    return index < KEYED_CHOICES ? String(index + 1) : null;
  };
  return (
    <section class="panel" aria-label="Chosen photo">
      <button type="button" class="enlarge" aria-label="Enlarge the photo" onClick={onEnlarge}>
        <Thumbnail photo={photo.id} />
      </button>
      <div class="about" data-state={stateOf(photo, corrections)}>
        <h2>
          <bdi class="label">{label ?? NO_LABEL}</bdi>
        </h2>
        <small>{originOf(photo, corrections)}</small>
        <bdi class="file" title={photo.file}>
          {photo.file}
        </bdi>
      </div>
      <div class="verdict">
        <Verdict session={session} photo={photo} onDone={onDone} />
        <input
          ref={search}
          type="search"
          class={review.classes.length > KEYED_CHOICES ? '' : 'wide'}
          aria-label="Find a class"
          placeholder="Find a class"
          autocomplete="off"
          value={query}
          onInput={(event) => setQuery(event.currentTarget.value)}
          onKeyDown={onSearchKey}
        />
      </div>
      <div class="choices" ref={list} role="group" aria-label="Give it this class">
        {offered.slice(0, MOST_BUTTONS).map((name, index) => (
          <button type="button" class="quiet" key={name} aria-pressed={name === label} onClick={() => give(name)}>
            <bdi>{name}</bdi>
            {keyOf(index) !== null && <kbd>{keyOf(index)}</kbd>}
          </button>
        ))}
        {offered.length === 0 && <small>No class has this text in its name.</small>}
        {offered.length > MOST_BUTTONS && <small>Type to find {counted(offered.length - MOST_BUTTONS)} more.</small>}
      </div>
    </section>
  );
}

function Verdict({ session, photo, onDone }: Pick<PanelProps, 'session' | 'photo' | 'onDone'>): JSX.Element {
  const isChecked = session.corrections.has(photo.id);
  const act = (): void => {
    if (isChecked) session.takeBack();
    else session.confirm();
    onDone();
  };
  if (isChecked) {
    return (
      <button type="button" class="quiet" onClick={act}>
        Take back <kbd>Del</kbd>
      </button>
    );
  }
  return (
    <button type="button" id="confirm" disabled={(photo.label ?? photo.guess) === null} onClick={act}>
      {photo.label === null ? 'Accept' : 'Confirm'} <kbd>Enter</kbd>
    </button>
  );
}

/** The chosen photo as large as the screen allows. */
export function Enlarged({ photo, onClose }: { photo: ListedPhoto; onClose: () => void }): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current!.showModal(), []);
  return (
    <dialog
      class="enlarged"
      ref={dialog}
      aria-label={photo.file}
      onClose={onClose}
      onClick={() => dialog.current!.close()}
    >
      <Thumbnail photo={photo.id} isLarge />
      <div class="tools">
        <bdi>{photo.file}</bdi>
        <button type="button" class="quiet">
          Close
        </button>
      </div>
    </dialog>
  );
}
