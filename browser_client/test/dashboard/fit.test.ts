import { describe, expect, it } from 'vitest';
import { effectAxis, knotAxis, linearAxis, rangeOf } from '../../src/dashboard/fit/axes';
import { characteristicText } from '../../src/dashboard/fit/characteristics';
import { coefficientsCsv } from '../../src/dashboard/fit/csv';
import { blocksOf, comparisonOf, perUsualStep } from '../../src/dashboard/fit/effects';
import { effectTexts, numberText, pText } from '../../src/dashboard/fit/numbers';
import { cellsOf } from '../../src/dashboard/fit/small_cells';
import type { Characteristic } from '../../src/schemas/generated/events';
import type { Effect, FitResult } from '../../src/schemas/generated/results';
import { vectors } from '../vectors';

const cases = vectors<{ result: FitResult; csv: string }[]>('coefficients');
const { result } = cases[0]!;

function effect(estimate: number, reach: number, changes: Partial<Effect> = {}): Effect {
  return { ...result.effects[0]!, estimate, low: estimate - reach, high: estimate + reach, ...changes };
}

it.each(cases)('writes the same coefficients.csv as Python: $result.family', (each) => {
  expect(coefficientsCsv(each.result)).toBe(each.csv);
});

describe('the effects of a fit', () => {
  it('are written as in a journal', () => {
    const texts = [0, -0.12, 18608.4, 2e-9].map((value) => numberText(value));
    expect(texts).toEqual(['0', '−0.120', '18,608', '2.00e−9']);
    expect([0.0009, 0.0312, null].map(pText)).toEqual(['<0.001', '0.031', '–']);
  });

  it('have ratios whose limits differ', () => {
    expect(effectTexts(effect(0, 0.5), true).interval).toBe('0.61 to 1.65');
    expect(effectTexts(effect(0, 2e-5), true).interval).toBe('0.999980 to 1.000020');
    expect(effectTexts(effect(0, 800), true).interval).toBe('0 to ∞');
  });

  it('can be those of a usual step', () => {
    const slope = effect(0.5, 0.25, { kind: 'slope', usual_step: 1000 });
    expect(perUsualStep(slope)).toMatchObject({ estimate: 500, low: 250, high: 750 });
    expect(comparisonOf(slope, slope.usual_step)).toBe('per 1,000 mg');
  });

  it('have a block for each outcome', () => {
    const effects = ['b', 'b', 'c'].map((outcome) => effect(0, 1, { outcome }));
    const blocks = blocksOf({ ...result, classes: ['a', 'b', 'c'], effects }, ['level']);
    expect(blocks.map(({ title }) => title)).toEqual(['b vs a', 'c vs a']);
  });
});

describe('the axes of a fit', () => {
  it.each([1e-4, 0.1, 0.9, 2, 5, 7, 40])('have a few ticks, with 1, for log ratios within ±%d', (reach) => {
    const { ticks } = effectAxis([effect(0, reach)], true);
    expect(ticks.map(({ text }) => text)).toContain('1');
    expect(ticks.length).toBeGreaterThan(2);
    expect(ticks.length).toBeLessThan(8);
  });

  it('cut one huge interval', () => {
    expect(effectAxis([effect(1, 0.2), effect(-1, 0.2), effect(0, 90)], true).high).toBeLessThan(3);
  });

  it('have ticks for equal values', () => {
    expect(linearAxis(rangeOf([0, 0])).ticks.length).toBeGreaterThan(1);
  });

  it('space the knots evenly only for a skewed column', () => {
    expect(knotAxis([20, 40, 50, 60, 90]).positions).toEqual([20, 40, 50, 60, 90]);
    expect(knotAxis([0, 1, 3, 10, 900]).positions).toEqual([0, 1, 2, 3, 4]);
  });
});

describe("a site's cell in Table 1", () => {
  const count = (level: string, rows: number) => ({ column: 'x', level, rows, mean: null, deviation: null });
  const constant = { ...count('', 10), mean: 1, deviation: 0 };
  const cell = (pooled: Characteristic, own: Characteristic): string =>
    characteristicText(pooled, { rows: 10, incomplete: 0, lines: [own] });

  it('is zero for a level that the site lacks', () => {
    expect(cell(count('a', 5), count('b', 10))).toBe('0 (0.0%)');
    expect(cell(count('(missing)', 5), constant)).toBe('0 (0.0%)');
  });

  it('has the form of the pooled cell', () => {
    expect(cell(count('1', 50), constant)).toBe('10 (100.0%)');
    expect(cell(constant, count('1', 5))).toBe('0.500 (0.527)');
  });
});

describe('a small cell of Table 1', () => {
  const line = (rows: number): Characteristic => ({
    column: 'diabetes',
    level: 'yes',
    rows,
    mean: null,
    deviation: null,
  });
  const source = (count: number, rows: number, isMerged: boolean) => ({
    name: '',
    description: { rows, incomplete: 0, lines: [line(count)] },
    isMerged,
  });
  /** Return the cells of all rows and of sites with 100 rows, without their percentages. */
  function cells(counts: number[], isMerged = false): string[] {
    const total = counts.reduce((sum, count) => sum + count);
    const sources = [
      source(total, 100 * counts.length, isMerged),
      ...counts.map((count) => source(count, 100, isMerged)),
    ];
    return cellsOf([line(total)], sources, 10)[0]!.map((cell) => cell.replace(/ \(.*/, ''));
  }

  it('is hidden among enough others', () => {
    expect(cells([4, 7, 13, 0])).toEqual(['24', '< 10', '< 10', '13', '< 10']);
    expect(cells([40, 0, 13])).toEqual(['53', '40', '0', '13']);
  });

  it('does not follow from the total, nor from the rows of its site', () => {
    expect(cells([4, 20, 13])).toEqual(['37', '< 10', '≥ 10', '≥ 10']);
    expect(cells([97, 20, 13])).toEqual(['130', '≥ 10', '≥ 10', '≥ 10']);
    expect(cells([4, 1, 0])).toEqual(['< 10', '< 10', '< 10', '< 10']);
  });

  it('is never a false 0', () => {
    expect(cells([0, 0, 13, 0], true)).toEqual(['13', '< 10', '< 10', '13', '< 10']);
  });
});
