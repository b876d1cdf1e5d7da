import { describe, expect, test } from 'vitest';
import { resizedSides } from '../../src/training/image_files';

describe('an image', () => {
  const photo = { height: 300, width: 451 };
  const sides = (shortestEdge: number | null, whole: readonly [number, number] | null) =>
    resizedSides(photo, { height: 64, width: 128, channels: 1, resizing: { shortest_edge: shortestEdge, whole } });

  test('is resized to the size of the model', () => expect(sides(null, null)).toEqual([64, 128]));
  test('is resized as a whole before it is cropped', () => expect(sides(null, [70, 140])).toEqual([70, 140]));
  test('keeps its proportions if its shorter side has a length', () => expect(sides(200, null)).toEqual([200, 300]));
});
