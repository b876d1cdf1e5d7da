import { expect, test } from 'vitest';
import { errorText, metricBy, metricOf, wholePointsText } from '../../src/dashboard/metric';
import { unbeatenGuess } from '../../src/dashboard/parts/doubts';
import { thingsOf } from '../../src/dashboard/run_texts';
import { examplesOfMean, leastRange, shownChange, type Verdict, verdictOn } from '../../src/runs/chance';
import { leadingClasses, meansOf, measuredClasses, type Measures, rareClasses } from '../../src/runs/class_measures';
import { CLASS_MEASURE_KEYS } from '../../src/runs/criterion';
import { parseDetails } from '../../src/runs/details';
import { about } from '../../src/runs/durations';
import { expectedExamples, trainsOnAll } from '../../src/runs/processed_examples';
import type { RunStart } from '../../src/runs/settings_table';
import { Score } from '../../src/schemas/generated/events';
import { vectors } from '../vectors';

const cases = vectors<{
  about: [number, string][];
  classes: { scores: { confusion: unknown[] }; values: Measures[]; means: Measures; rare: number[] }[];
  changes: [string, number, number, number, Verdict | null, number][];
  whole_points: [number, number, string][];
  guesses: { score: object; details: object | null; text: string }[];
  criteria: [string, string][];
  errors: [number, string][];
  metrics: [string, number, string[]][];
  steps: { config: unknown; select: string; copies: number }[];
}>('page_rules');

test.each(cases.about)('%d expected seconds are written as in Python', (seconds, text) => {
  expect(about(seconds)).toBe(text);
});

const classesOf = (scores: { confusion: unknown[] }) => {
  const classes = scores.confusion.map((_, at) => `c${at}`);
  return measuredClasses(parseDetails(JSON.stringify({ classes, base: scores, updated: scores })), 'updated');
};

test.each(cases.classes)('classes are measured as in Python: $scores', ({ scores, values, means, rare }) => {
  const classes = classesOf(scores);
  expect(classes).toMatchObject(values);
  for (const key of CLASS_MEASURE_KEYS) expect(meansOf(classes)[key]?.toFixed(12)).toBe(means[key]?.toFixed(12));
  expect(rareClasses(classes).map(({ index }) => index)).toEqual(rare);
});

test('the class of the criterion leads, then the rarest, but no rare token', () => {
  const classes = classesOf(cases.classes.at(-1)!.scores);
  const leading = (kind: string, best_by: string) => leadingClasses(classes, { kind, best_by }).map(({ name }) => name);
  expect(leading('vectors', 'accuracy')).toEqual(['c3', 'c1']);
  expect(leading('vectors', 'f1:c1')).toEqual(['c1', 'c3']);
  expect(leading('text', 'f1:c0')).toEqual(['c0']);
});

test.each(cases.criteria)('the criterion %s is written as in Python', (criterion, expected) => {
  const { name, text } = metricBy(criterion, 'vectors');
  expect(`${name} ${text(0.742)}`).toBe(expected);
});

test.each(cases.errors)('the mean error %d is written as in Python', (error, text) => {
  expect(errorText(error)).toBe(text);
});

test.each(cases.metrics)('the task type %s shows the score %d as in Python', (kind, value, texts) => {
  expect([metricOf(kind).name, metricOf(kind).text(value), thingsOf(kind)]).toEqual(texts);
});

test.each(cases.steps)('clients train on the same examples as in Python: $config', ({ config, select, copies }) => {
  const start = { config } as RunStart;
  expect(trainsOnAll(start)).toBe(select === 'all');
  expect(expectedExamples(start)({ images_seen: 1, mismatched_images: 1 })).toBe(1 + copies);
});

test.each(cases.changes)('%s from %d to %d on %d examples is judged and rounded as in Python', (...change) => {
  const [key, before, after, examples, verdict, shown] = change;
  const metric = key === 'r2' ? metricOf('regression') : metricBy(key, 'vectors');
  expect(verdictOn(metric.spread, before, after, examples)).toBe(verdict);
  expect(shownChange(metric, before, after)).toBeCloseTo(shown, 6);
});

test.each(cases.whole_points)('a class from %d to %d changes by the points of the report', (before, after, text) => {
  expect(wholePointsText(before, after).replace('−', '-')).toBe(text);
});

test.each(cases.guesses)('a guess is as good as $score where Python says so', ({ score, details, text }) => {
  expect(unbeatenGuess(Score(score, 'score'), details && parseDetails(JSON.stringify(details)))).toBe(text);
});

test.each([0, 0.5, 0.9, 1])('one example of 60 is a small part of an axis near %d', (share) => {
  const [low, high] = leastRange('share', share, 60) as [number, number];
  expect(high - low).toBeGreaterThan(7 / 60);
  expect(low).toBeGreaterThanOrEqual(0);
  expect(high).toBeLessThanOrEqual(1);
});

test('a rare class makes a mean over the classes uncertain', () => {
  expect(
    [
      [100, 100],
      [190, 10],
    ].map(examplesOfMean),
  ).toEqual([200, 38]);
});
