import { expect, test } from 'vitest';
import { explainRound } from '../../src/runs/round_explanation';
import { newRoundView, type RoundView, type TaskView } from '../../src/runs/round_view';
import { median } from '../../src/runs/statistics';
import { computationStart, roundSeconds, secondsByStage } from '../../src/runs/timing';

const at = (seconds: number): string => new Date(Date.UTC(2026, 0, 1) + 1000 * seconds).toISOString();

/** Return a round with an update at each of these seconds after its start, each after one second of computation. */
function roundOf(
  number: number,
  arrivals: readonly number[],
  clients: readonly string[] = ['tab-1', 'tab-2'],
): RoundView {
  const round = newRoundView(number);
  const end = Math.max(...arrivals);
  Object.assign(round, {
    started_at: at(0),
    planned_at: at(0.5),
    ended_at: at(end),
    published_at: at(end + 0.5),
    model: 'm',
    evaluated_at: at(end + 1),
  });
  for (const [index, second] of arrivals.entries()) {
    const task: Partial<TaskView> = {
      user: `u${index}`,
      state: 'accepted',
      client: clients[index % clients.length]!,
      code: null,
      assigned_at: at(0.5),
      submitted_at: at(second),
      predict_s: 0.25,
      train_s: 0.75,
    };
    round.tasks.set(task.user!, task as TaskView);
    round.sequences.set(task.user!, 1 + index);
  }
  return round;
}

test('the duration of a round is divided into stages', () => {
  const round = roundOf(1, [2, 4]);
  expect(roundSeconds(round)).toBe(4.5);
  expect(secondsByStage(round)).toEqual({
    planning: 0.5,
    labelling: null,
    waiting: 1.5,
    training: 2,
    updates: null,
    helpers: null,
    aggregation: 0.5,
    evaluation: 0.5,
  });
  expect(computationStart(round.tasks.get('u1')!)).toBe(Date.parse(at(3)));
});

test('the time before a late client is waiting, and clients that compute together count once', () => {
  expect(secondsByStage(roundOf(1, [48.5, 49]))).toMatchObject({ waiting: 47, training: 1.5 });
});

test('without times of the clients, waiting and training are one stage', () => {
  const round = roundOf(1, [4]);
  Object.assign(round.tasks.get('u0')!, { predict_s: 0, train_s: 0 });
  expect(secondsByStage(round)).toMatchObject({ waiting: null, training: null, updates: 3.5 });
});

test('labelling has its own stage, which is no part of the round', () => {
  const round = Object.assign(roundOf(1, [2, 4]), { started_at: at(-60), labelled_at: at(0) });
  expect(secondsByStage(round)).toMatchObject({ labelling: 60, planning: 0.5 });
  expect(explainRound(round, []).slice(0, 2)).toEqual([
    'Round 1 took 4.5 s after the labelling.',
    'Most of the time was spent predicting and training.',
  ]);
});

test('a slow round is explained by its longest stage and its last update', () => {
  const sentences = explainRound(roundOf(3, [2, 20]), [roundOf(1, [2, 4]), roundOf(2, [2, 4])]);
  expect(sentences[0]).toBe('Round 3 took 21 s, 4.6 times as long as usual (median of the other rounds: 4.5 s).');
  expect(sentences[1]).toBe('Most of the extra time was spent waiting for clients to connect, load and upload.');
  expect(sentences[2]).toBe(
    'The last update was the one for u1. The task waited 19 s for a free client, then tab-2 computed for 1.0 s.',
  );
});

test('a round of usual duration is explained by its own longest stage', () => {
  const [quick, usual] = [roundOf(3, [2, 3]), roundOf(1, [2, 9])];
  // Its aggregation was slower than in other rounds, but still took less time than its training.
  Object.assign(quick, { published_at: at(4) });
  expect(explainRound(quick, [usual])[1]).toBe('Most of the time was spent predicting and training.');
});

test('the explanation mentions fewer clients than usual and an extended deadline', () => {
  const alone = roundOf(3, [2, 8], ['tab-1']);
  alone.extended_at.push(at(5));
  const sentences = explainRound(alone, [roundOf(1, [2, 4])]).join(' ');
  expect(sentences).toContain('Its deadline was extended once, because too few updates had arrived.');
  expect(sentences).toContain('Only 1 client trained in this round (median of the other rounds: 2).');
});

test('a round without a model has no explanation yet', () => {
  expect(explainRound(newRoundView(1), [])).toEqual([]);
});

test('the median of an even number of values is the mean of the middle two', () => {
  expect([median([]), median([3, 1, 2]), median([4, 1, 2, 3])]).toEqual([null, 2, 2.5]);
});
