import { describe, expect, test } from 'vitest';
import { cropMargin, resizedSides } from '../../src/training/image_files';

describe('an image', () => {
  const photo = { height: 300, width: 451 };
  const sides = (shortestEdge: number | null, whole: readonly [number, number] | null, rounded: 'edge' | null = null) =>
    resizedSides(photo, {
      height: 64,
      width: 128,
      channels: 1,
      resizing: { shortest_edge: shortestEdge, whole, rounded },
    });

  test('is resized to the size of the model', () => expect(sides(null, null)).toEqual([64, 128]));
  test('is resized as a whole before it is cropped', () => expect(sides(null, [70, 140])).toEqual([70, 140]));
  test('keeps its proportions if its shorter side has a length', () => expect(sides(200, null)).toEqual([200, 300]));
  test('has its longer side rounded if the model asks for it', () =>
    expect(sides(200, null, 'edge')).toEqual([200, 301]));

  test.each([
    [255, null, 15],
    [255, 'edge', 15],
    [255, 'crop', 16],
    [257, 'crop', 16],
    [221, null, -2],
  ] as const)('of %i pixels, with rounding %s, is cropped from pixel %i as in Python', (side, rounded, margin) => {
    expect(cropMargin(side, 224, { shortest_edge: side, whole: null, rounded })).toBe(margin);
  });
});
