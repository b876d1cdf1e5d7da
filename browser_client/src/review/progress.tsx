/** Says what the labels have done so far, and what to do next. Its height is fixed, so that no photo moves. */
import type { JSX } from 'preact';
import { counted, quantity, shortList } from '../dashboard/format';
import type { Review } from '../schemas/generated/review';
import type { Session } from './session';
import { type Counts, hasOrder, sizeOf } from './views';
import { titleOf } from './wording';

/** Fewer labels may change few guesses by chance. */
export const GOOD_START = 20;

export function Progress({ session, isInTab }: { session: Session; isInTab: boolean }): JSX.Element {
  const { counts, review, view } = session;
  return (
    <div class="summary">
      <h2>
        <bdi>{titleOf(view)}</bdi> <small>{quantity(sizeOf(view, counts, review), 'photos')}</small>
      </h2>
      {!isInTab && (
        <small class="source">
          <code>{review.file}</code> from <bdi>{review.run}</bdi>
        </small>
      )}
      <p class="lead" id="next-step">
        {nextStep(session, isInTab)}
      </p>
      <div class="progress">
        {view.kind === 'tests' ? (
          <LabelledTests session={session} />
        ) : (
          <>
            <Labelled counts={counts} />
            <Changes session={session} />
            <Unconfirmed classes={session.unconfirmed} />
          </>
        )}
      </div>
    </div>
  );
}

const givenIn = (counts: Counts): number => counts.corrected + counts.confirmed;

/** Return what to do after labelling, both as a clause and as a sentence. */
function afterwards({ is_at_site }: Review, isInTab: boolean): [string, string] {
  if (isInTab) return [', then go on', 'Then go on'];
  if (is_at_site) return ['. The next round uses your labels', 'The next round uses your labels'];
  return [', then run your command again', 'To train with them, run your command again'];
}

function nextStep({ advice, review, corrections, counts, view }: Session, isInTab: boolean): string {
  if (view.kind === 'tests')
    return 'These random photos measure accuracy and are never trained on, so label them in this order.';
  const [then, toTrain] = afterwards(review, isInTab);
  if (!hasOrder(review.photos, corrections)) return `Confirm or correct labels${then}.`;
  if (advice.changed === null) return `The most useful photos come first. Label some${then}.`;
  const goal = Math.min(GOOD_START, review.photos.length);
  const usual = review.is_at_site && !isInTab ? 'ten to twenty' : `about ${GOOD_START}`;
  const some = goal < GOOD_START ? `up to ${goal}` : usual;
  if (givenIn(counts) < goal) return `The most useful photos come first. Label ${some}${then}.`;
  return `Stop when your labels change few guesses. ${toTrain}.`;
}

function Labelled({ counts }: { counts: Counts }): JSX.Element {
  const given = givenIn(counts);
  const kinds = `${counted(counts.corrected)} corrected, ${counted(counts.confirmed)} confirmed`;
  return <Fact id="progress" figure={quantity(given, 'labels')} words={given === 0 ? 'from you so far' : kinds} />;
}

function LabelledTests({ session: { review, corrections } }: { session: Session }): JSX.Element {
  const given = review.tests.filter(({ id }) => corrections.has(id)).length;
  const figure = `${counted(given)} of ${counted(review.tests.length)} labelled`;
  return <Fact id="progress" figure={figure} words="optional; more give a surer score" />;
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
