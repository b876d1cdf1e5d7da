import { expect, test } from 'vitest';
import { errorText, metricOf, thingsOf } from '../../src/dashboard/metric';
import { spreadOf } from '../../src/dashboard/pages/sweep';
import { expectedExamples, type RunStart, trainsOnAll } from '../../src/runs/settings_table';
import { about } from '../../src/runs/durations';
import { vectors } from '../vectors';

const cases = vectors<{
  about: [number, string][];
  errors: [number, string][];
  metrics: [string, number, string[]][];
  spreads: [number[], [number, number | null] | null][];
  steps: { config: unknown; select: string; copies: number }[];
}>('page_rules');

test.each(cases.about)('%d expected seconds are written as in Python', (seconds, text) => {
  expect(about(seconds)).toBe(text);
});

test.each(cases.errors)('the mean error %d is written as in Python', (error, text) => {
  expect(errorText(error)).toBe(text);
});

test.each(cases.metrics)('the task type %s shows the score %d as in Python', (kind, value, texts) => {
  expect([metricOf(kind).name, metricOf(kind).text(value), thingsOf(kind)]).toEqual(texts);
});

test.each(cases.spreads)('the spread of %j is the same as in Python', (values, spread) => {
  expect(spreadOf(values)).toEqual(spread && { mean: spread[0], deviation: spread[1] });
});

test.each(cases.steps)('clients train on the same examples as in Python: $config', ({ config, select, copies }) => {
  const start = { config } as RunStart;
  expect(trainsOnAll(start)).toBe(select === 'all');
  expect(expectedExamples(start)({ images_seen: 1, mismatched_images: 1 })).toBe(1 + copies);
});
