/**
 * The teacher's screens while the class trains, also in the step "cheat". A round's `guesses` have the predicted class
 * of each test photo. Like a photo's true `thing`, that is an index into `view.things`.
 */
import type { JSX } from 'preact';
import { percent } from '../../dashboard/format';
import { Choice } from '../../dashboard/parts/elements';
import { Dots } from './dots';
import type { Lesson } from './screen';
import { marksOf, countedRounds } from './story';
import { strangerTo } from './things';

export function Training(lesson: Lesson): JSX.Element {
  const { view } = lesson;
  const score = countedRounds(view.rounds).at(-1);
  const hasTest = view.test_photos.length > 0;
  const isCheating = view.step === 'cheat';
  return (
    <>
      <div class="halves">
        <section class="card" aria-label="Right answers">
          <p class="score">
            {score ? (
              <>
                <b>
                  {score.right} of {score.of}
                </b>{' '}
                right
              </>
            ) : (
              'No answers yet'
            )}
          </p>
          <p class="soft">
            {score && (score.round === 0 ? 'Before training. ' : `After round ${score.round}. `)}
            {hasTest
              ? 'Counted on the test photos.'
              : 'The phones count their own photos. The model trains on these, so new photos are harder.'}
          </p>
          <Curve {...lesson} />
        </section>
        {(hasTest || isCheating) && (
          <div class="stack">
            {hasTest && <Guesses {...lesson} />}
            {isCheating && <Changes {...lesson} />}
          </div>
        )}
      </div>
      <Dots view={view} />
    </>
  );
}

const MARKS = { quiet: 'wrong names', loud: 'shouting', defended: 'middle value', undefended: 'average' };
const FEWEST_AXIS_ROUNDS = 5;
/** The most rounds to show before the first mark, so that a long training leaves room for the cheating. */
const ROUNDS_BEFORE_MARKS = 5;
/** The number of latest scores that screen readers get. */
const SPOKEN_SCORES = 5;
/** Columns per row in the grid of test photos. It is flatter when the bars of the changes take a part of the height. */
const GRID_SHAPE = 1.25;
const FLAT_GRID_SHAPE = 2.4;

/** The share of right predictions by round. From round `since` on, marks show where cheating or defence began. */
function Curve({ view, since }: Lesson): JSX.Element {
  const marks = marksOf(view.rounds, since);
  const lastUnmarkedRound = (marks[0]?.round ?? 0) - 1;
  const first = Math.max(0, lastUnmarkedRound - ROUNDS_BEFORE_MARKS);
  // Extend the axis beyond each mark by half of the mark's distance from the start. That keeps about the last third
  // free for the labels.
  const last = Math.max(
    first + FEWEST_AXIS_ROUNDS,
    view.rounds.length - 1,
    ...marks.map(({ round }) => round - 1 + Math.floor((round - first) / 2)),
  );
  const x = (round: number): number => (100 * (round - first)) / (last - first);
  const scores = countedRounds(view.rounds).filter(({ round }) => round >= first);
  const course = scores.slice(-SPOKEN_SCORES).map(({ round, share }) => `round ${round}: ${percent(share)}`);
  const description = [...course, ...marks.map(({ kind, round }) => `${MARKS[kind]} from round ${round}`)];
  return (
    <div class="curve" style={{ '--marks': marks.length }}>
      <svg role="img" aria-label={`Curve of the right answers. ${description.join(', ')}`}>
        {[0, 50, 100].map((level) => (
          <g key={level}>
            <line x2="100%" y1={`${100 - level}%`} y2={`${100 - level}%`} />
            <text y={`${100 - level}%`} dx="-0.6em" dy="0.35em" text-anchor="end">
              {level}%
            </text>
          </g>
        ))}
        <text y="100%" dy="1.4em">
          round {first}
        </text>
        <text x="100%" y="100%" dy="1.4em" text-anchor="end">
          round {last}
        </text>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none">
          <polyline points={scores.map(({ round, share }) => `${x(round)},${100 - 100 * share}`).join(' ')} />
        </svg>
        {scores.slice(-1).map(({ round, share }) => (
          <circle key="now" cx={`${x(round)}%`} cy={`${100 - 100 * share}%`} r="0.5em" />
        ))}
        {marks.map(({ kind, round }, row) => {
          // Put the mark at the model from which the round starts, since that is where the curve begins to react.
          const left = `${x(round - 1)}%`;
          // The labels are stacked above the plot, one line for each.
          const top = `${row - marks.length - 0.3}em`;
          return (
            <g key={kind} data-mark={kind}>
              <line x1={left} x2={left} y1={top} y2="100%" />
              <text x={left} y={top} dx="0.3em" dy="0.6em">
                {MARKS[kind]}
              </text>
            </g>
          );
        })}
      </svg>
    </div>
  );
}

/** The teacher's test photos, each with the newest model's prediction. */
function Guesses({ view: { test_photos, rounds, things, step } }: Lesson): JSX.Element {
  const photos = test_photos.map((photo, index) => ({ ...photo, guess: rounds.at(-1)?.guesses[index] }));
  const shape = step === 'cheat' ? FLAT_GRID_SHAPE : GRID_SHAPE;
  const columns = Math.ceil(Math.sqrt(photos.length * shape));
  const guessText = (thing: number, guess: number): string => `${guess === thing ? '✓' : '✗'} ${things[guess]}`;
  return (
    <div class="guesses">
      <ul
        aria-label="The model’s guesses"
        style={{ '--columns': columns, '--rows': Math.ceil(photos.length / columns) }}
      >
        {photos
          .sort((a, b) => a.thing - b.thing)
          .map(({ id, thing, guess }) => (
            <li key={id} data-right={guess === undefined ? undefined : guess === thing}>
              <img src={`lesson/photos/${id}`} alt={things[thing]} />
              <span>{guess === undefined ? '?' : guessText(thing, guess)}</span>
            </li>
          ))}
      </ul>
    </div>
  );
}

/**
 * A bar for the size of each update in the last round, ascending. `ignored` indexes those that the defence left out.
 */
function Changes({ view }: Lesson): JSX.Element {
  const { changes = [], ignored = [] } = view.rounds.at(-1) ?? {};
  const middle = changes[Math.floor((changes.length - 1) / 2)] ?? 0;
  const largest = changes.at(-1) ?? 0;
  return (
    <section class="card changes" aria-label="Sizes of the changes">
      <p>
        <b>The changes.</b>{' '}
        {middle > 0 ? `Largest: ${(largest / middle).toFixed(1)} × the middle one` : 'Train a round first.'}
        {ignored.length > 0 && '. Grey: ignored'}
      </p>
      <div>
        {changes.map((size, index) => (
          <i
            key={index}
            data-ignored={ignored.includes(index)}
            style={{ height: `${(100 * size) / (largest || 1)}%` }}
          />
        ))}
      </div>
    </section>
  );
}

export const DefenceSwitch = ({ view, send }: Lesson): JSX.Element => (
  <Choice
    label="How the laptop combines the changes"
    options={{ average: 'Average', middle: 'Middle value' }}
    chosen={view.is_defended ? 'middle' : 'average'}
    onChoose={(chosen) => void send({ type: 'defend', is_defended: chosen === 'middle' })}
  />
);

/** Invite the pupils to try the model on an everyday thing that is none of its classes. */
export const Try = ({ view: { things } }: Lesson): JSX.Element => (
  <section class="card question">
    <p>
      On your phone, tap <b>Photograph something new</b>. The model does not learn from that photo.
    </p>
    <h2>What does it say to {strangerTo(things)}?</h2>
    <details>
      <summary>Show the answer</summary>
      <p>
        It must choose one of our things: <b>{things.join(', ')}</b>. It knows nothing else, and it cannot say “I don’t
        know”. A model can look sure and be wrong.
      </p>
    </details>
  </section>
);
