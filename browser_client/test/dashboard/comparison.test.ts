import { expect, test } from 'vitest';
import { type ClassCount, labelDoubts } from '../../src/dashboard/run/label_doubts';
import { ACCURACY } from '../../src/dashboard/metric';
import { baselineOf, type Comparison, gainsInWords, shortfallOf } from '../../src/runs/comparison';
import type { Ranked } from '../../src/schemas/generated/results';
import { vectors } from '../vectors';

interface Sentences {
  name: string;
  comparison: Comparison;
  classes: ClassCount[];
  gains: string[];
  doubts: string[];
  shortfall: string;
}

const { sentences, ranked, baselines } = vectors<{
  sentences: Sentences[];
  ranked: Ranked[];
  baselines: { labels: number[]; accuracy: number }[];
}>('comparisons');

test.each(sentences)('the page words "$name" as the terminal does', ({ comparison, classes, ...expected }) => {
  expect(gainsInWords(comparison, ACCURACY.text)).toEqual(expected.gains);
  expect(labelDoubts(comparison, classes)).toEqual(expected.doubts);
  expect(shortfallOf(comparison)).toBe(expected.shortfall);
});

test.each(baselines)('the baseline among the classes $labels is that of the terminal', ({ labels, accuracy }) => {
  const by_class = new Map(labels.map((label) => [label, 1]));
  expect(baselineOf(ranked, { by_class, by_person: 0, labeller_weight: 1 })).toEqual({
    classes: labels.length,
    accuracy,
  });
});
