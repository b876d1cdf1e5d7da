/** Says what the labels have done so far, and what to do next. Its height is fixed, so that no photo moves. */
import type { JSX } from 'preact';
import { counted, quantity, shortList } from '../dashboard/format';
import type { Session } from './session';
import { hasOrder, sizeOf } from './views';
import { titleOf } from './wording';

/** Fewer labels may change few guesses by chance. */
const GOOD_START = 20;

export function Progress({ session }: { session: Session }): JSX.Element {
  const { counts, review, view } = session;
  const given = counts.corrected + counts.confirmed;
  return (
    <div class="summary">
      <h2>
        <bdi>{titleOf(view)}</bdi> <small>{quantity(sizeOf(view, counts, review.photos.length), 'photos')}</small>
      </h2>
      <small class="source">
        <code>{review.file}</code> from <bdi>{review.run}</bdi>
      </small>
      <p class="lead" id="next-step">
        {nextStep(session, given)}
      </p>
      <div class="progress">
        <Fact
          id="progress"
          figure={quantity(given, 'labels')}
          words={
            given === 0
              ? 'from you so far'
              : `${counted(counts.corrected)} corrected, ${counted(counts.confirmed)} confirmed`
          }
        />
        <Changes session={session} />
        <Unconfirmed classes={session.unconfirmed} />
      </div>
    </div>
  );
}

function nextStep({ advice, review, corrections }: Session, given: number): string {
  if (!hasOrder(review.photos, corrections)) return 'Confirm or correct labels, then run your command again.';
  if (advice.changed === null) return 'The most useful photos come first. Label some, then run your command again.';
  if (given < GOOD_START)
    return `The most useful photos come first. Label about ${GOOD_START}, then run your command again.`;
  return 'Stop when your labels change few guesses. To train with them, run your command again.';
}

function Changes({ session: { advice } }: { session: Session }): JSX.Element | null {
  const { changed, last_labels: last } = advice;
  if (changed === null) return null;
  const labels = last === 1 ? 'label' : `${last} labels`;
  return (
    <Fact
      id="changes"
      figure={`${counted(changed)} ${changed === 1 ? 'guess' : 'guesses'} changed`}
      words={last === 0 ? 'labels carry over to similar photos' : `by your last ${labels}`}
    />
  );
}

function Unconfirmed({ classes }: { classes: readonly string[] }): JSX.Element {
  if (classes.length === 0) return <Fact id="unconfirmed" figure="Every class" words="has a label from you" />;
  const noun = classes.length === 1 ? 'class' : 'classes';
  return <Fact id="unconfirmed" figure={`${counted(classes.length)} ${noun} unconfirmed`} words={shortList(classes)} />;
}

const Fact = ({ id, figure, words }: { id: string; figure: string; words: string }): JSX.Element => (
  <p id={id} title={words}>
    <b>{figure}</b> <small>{words}</small>
  </p>
);
