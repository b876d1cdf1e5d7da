/** The banner for labels whose class the run lacks. Only the person knows whether that class has a new name. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted, shortList } from '../dashboard/format';
import type { Session } from './session';

/** `onDone` is called when the keyboard should return to the grid. */
export function Stranded({ session, onDone }: { session: Session; onDone: () => void }): JSX.Element | null {
  const { stranded, review } = session;
  const [chosen, choose] = useState({ from: '', to: '' });
  const [isHidden, setIsHidden] = useState(false);
  if (isHidden) return null;
  const byClass = new Map<string, number>();
  for (const name of stranded.values()) byClass.set(name, (byClass.get(name) ?? 0) + 1);
  const lacking = [...byClass.keys()].sort();
  // A move or a later run may have removed a choice.
  const from = byClass.has(chosen.from) ? chosen.from : lacking[0]!;
  const to = review.classes.includes(chosen.to) ? chosen.to : '';

  const move = (event: Event): void => {
    event.preventDefault();
    session.move(from, to);
    choose({ from: '', to: '' });
    onDone();
  };
  const hide = (): void => {
    setIsHidden(true);
    onDone();
  };
  return (
    <form class="banner" id="stranded" onSubmit={move}>
      <p>
        <b>
          {counted(stranded.size)} of your labels {stranded.size === 1 ? 'is' : 'are'} kept, but not used.
        </b>{' '}
        This run lacks <bdi>{shortList(lacking)}</bdi>. If a class has a new name, move its labels.
      </p>
      <span class="tools">
        <select
          aria-label="Old class"
          value={from}
          onChange={(event) => choose({ from: event.currentTarget.value, to })}
        >
          {lacking.map((name) => (
            <option key={name} value={name}>{`${name} (${counted(byClass.get(name)!)})`}</option>
          ))}
        </select>
        <select aria-label="New class" value={to} onChange={(event) => choose({ from, to: event.currentTarget.value })}>
          <option value="">to…</option>
          {review.classes.map((name) => (
            <option key={name} value={name}>{`to ${name}`}</option>
          ))}
        </select>
        <button type="submit" disabled={to === ''}>
          Move
        </button>
        <button type="button" class="quiet" onClick={hide}>
          Hide
        </button>
      </span>
    </form>
  );
}
