/** The list of views with their numbers of photos: links beside the grid, or a menu above it on a narrow screen. */
import type { JSX } from 'preact';
import { useMemo } from 'preact/hooks';
import { counted } from '../dashboard/format';
import type { Session } from './session';
import { namedClasses, sizeOf, type View } from './views';
import { titleOf } from './wording';

interface Offer {
  readonly view: View;
  readonly count: number;
  readonly isUnconfirmed?: boolean;
}

const GENERAL_VIEWS = ['unchecked', 'all', 'unlabelled', 'checked'] as const;

const keyOf = (view: View): string => (view.kind === 'class' ? `class ${view.name}` : view.kind);

function offersOf({ counts, review, view, unconfirmed }: Session): { general: Offer[]; classes: Offer[] } {
  const offerOf = (offered: View): Offer => ({ view: offered, count: sizeOf(offered, counts, review) });
  const general = GENERAL_VIEWS.map((kind) => offerOf({ kind }));
  if (review.tests.length > 0) general.push(offerOf({ kind: 'tests' }));
  const named = new Set(namedClasses(review.classes, counts));
  if (view.kind === 'class') named.add(view.name);
  const lacking = new Set(unconfirmed);
  const ofClass = (name: string): Offer => ({ ...offerOf({ kind: 'class', name }), isUnconfirmed: lacking.has(name) });
  return { general, classes: review.classes.filter((name) => named.has(name)).map(ofClass) };
}

/** `onDone` is called when the keyboard should go to the grid. */
export function Navigation({ session, onDone }: { session: Session; onDone: () => void }): JSX.Element {
  // Moving through the grid changes nothing here, and there may be a thousand classes.
  return useMemo(() => {
    const { general, classes } = offersOf(session);
    const button = ({ view, count, isUnconfirmed }: Offer): JSX.Element => (
      <button
        type="button"
        key={keyOf(view)}
        aria-current={keyOf(view) === keyOf(session.view)}
        title={isUnconfirmed ? `${titleOf(view)}: no label of yours has confirmed this class` : titleOf(view)}
        data-unconfirmed={isUnconfirmed}
        onClick={() => {
          session.open(view);
          onDone();
        }}
      >
        <bdi>{titleOf(view)}</bdi> <small>{counted(count)}</small>
      </button>
    );
    const option = ({ view, count, isUnconfirmed }: Offer): JSX.Element => (
      <option
        key={keyOf(view)}
        value={keyOf(view)}
      >{`${titleOf(view)} (${counted(count)})${isUnconfirmed ? ', unconfirmed' : ''}`}</option>
    );
    const open = (key: string): void =>
      session.open([...general, ...classes].find(({ view }) => keyOf(view) === key)!.view);
    return (
      <nav class="views" aria-label="Views">
        <div class="list">
          {general.map(button)}
          <h2>Classes</h2>
          {classes.map(button)}
        </div>
        <select aria-label="View" value={keyOf(session.view)} onChange={(event) => open(event.currentTarget.value)}>
          {general.map(option)}
          <optgroup label="Classes">{classes.map(option)}</optgroup>
        </select>
      </nav>
    );
  }, [session.counts, session.view]);
}
