/** Shows all photos by the class that the shared model gives them. */
import type { JSX } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { counted, percent, quantity, shortList } from '../../dashboard/format';
import { Thumbnail } from '../../review/thumbnail';
import { baseName } from '../../review/wording';
import { conflictsText, differsFromLabel, type Shelf, shelvesOf, type SortedPhoto } from './sorted';

/** Whole rows with three, four or six columns. */
const AT_FIRST = 12;
/** Each drawn photo keeps its pixels in memory, so a large class is shown page by page. */
const ON_A_PAGE = 120;

export function Shelves(props: { photos: readonly SortedPhoto[]; classes: readonly string[] }): JSX.Element {
  const { photos, classes } = props;
  const shelves = useMemo(() => shelvesOf(photos, classes), [photos, classes]);
  const conflicts = useMemo(() => conflictsText(photos), [photos]);
  const [opened, setOpened] = useState<string | null>(null);
  const unused = shelves.filter((shelf) => shelf.photos.length === 0).map(({ name }) => name);
  return (
    <div id="by-class">
      {conflicts !== '' && (
        <p class="lead" id="conflicts">
          {conflicts}
        </p>
      )}
      {shelves
        .filter((shelf) => shelf.photos.length > 0)
        .map((shelf) => (
          <OneShelf key={shelf.name} shelf={shelf} isOpen={opened === shelf.name} onOpen={setOpened} />
        ))}
      {unused.length > 0 && (
        <p class="lead">
          The model finds none of your photos in: <bdi>{shortList(unused)}</bdi>.
        </p>
      )}
    </div>
  );
}

function OneShelf(props: { shelf: Shelf; isOpen: boolean; onOpen: (name: string | null) => void }): JSX.Element {
  const { shelf, isOpen, onOpen } = props;
  const { name, photos } = shelf;
  const [page, setPage] = useState(0);
  // A new model can leave the class with fewer pages.
  const lastPage = Math.ceil(photos.length / ON_A_PAGE) - 1;
  const shownPage = isOpen ? Math.min(page, lastPage) : 0;
  const first = shownPage * ON_A_PAGE;
  const shown = photos.slice(first, first + (isOpen ? ON_A_PAGE : AT_FIRST));
  return (
    <section class="shelf" aria-label={name}>
      <header>
        <h3>
          <bdi>{name}</bdi> <small>{quantity(photos.length, 'photos')}</small>
        </h3>
        {isOpen && lastPage > 0 && (
          <span class="pages">
            <button type="button" class="quiet" disabled={shownPage === 0} onClick={() => setPage(shownPage - 1)}>
              Back
            </button>
            <small>{`${counted(first + 1)} to ${counted(first + shown.length)}`}</small>
            <button
              type="button"
              class="quiet"
              disabled={shownPage === lastPage}
              onClick={() => setPage(shownPage + 1)}
            >
              Next
            </button>
          </span>
        )}
        {photos.length > AT_FIRST && (
          <button type="button" class="quiet" aria-expanded={isOpen} onClick={() => onOpen(isOpen ? null : name)}>
            {isOpen ? 'Show fewer' : 'Show all'}
          </button>
        )}
      </header>
      <ul class="sorted-photos">
        {shown.map((photo) => (
          <Photo key={photo.id} photo={photo} />
        ))}
      </ul>
    </section>
  );
}

const Photo = ({ photo }: { photo: SortedPhoto }): JSX.Element => (
  <li title={photo.files.join('\n')}>
    <Thumbnail photo={photo.id} />
    <span class="sorted-caption">
      <bdi>{baseName(photo.files[0]!)}</bdi>
      <small>{percent(photo.probability)}</small>
    </span>
    {differsFromLabel(photo) && (
      <small class="other-label">
        You said: <bdi>{photo.label}</bdi>
      </small>
    )}
  </li>
);
