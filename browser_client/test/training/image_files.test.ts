import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { cropMargin, resizedSides, toImages } from '../../src/training/image_files';

describe('an image', () => {
  const photo = { height: 300, width: 451 };
  const sides = (shortestEdge: number | null, whole: readonly [number, number] | null, rounded: 'edge' | null = null) =>
    resizedSides(photo, {
      height: 64,
      width: 128,
      channels: 1,
      resizing: { resample: 2, shortest_edge: shortestEdge, whole, rounded },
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
    expect(cropMargin(side, 224, { resample: 2, shortest_edge: side, whole: null, rounded })).toBe(margin);
  });
});

describe('the pixels of an image', () => {
  const resizing = { resample: 2, shortest_edge: null, whole: null, rounded: null };
  const drawImage = vi.fn();

  class Pixels {
    constructor(
      readonly height: number,
      readonly width: number,
      readonly data: number[],
    ) {}
  }

  /** Return an opaque image of 3 × 4 grey pixels, whose two inner ones are black. */
  const framed = (edge: number): Pixels => {
    const greys = Array.from({ length: 12 }, (_, pixel) => (pixel === 5 || pixel === 6 ? 0 : edge));
    return new Pixels(
      3,
      4,
      greys.flatMap((grey) => [grey, grey, grey, 255]),
    );
  };

  async function converted(images: Pixels[], changes: object, inverts = false): Promise<number[]> {
    const target = { height: 1, width: 2, channels: 1, resizing, ...changes };
    return [...(await toImages(images as never, target, inverts)).data];
  }

  beforeEach(() => {
    drawImage.mockClear();
    const context = { fillRect() {}, drawImage, getImageData: () => ({ data: Array<number>(8).fill(9) }) };
    vi.stubGlobal('ImageData', Pixels);
    vi.stubGlobal('createImageBitmap', async (image: Pixels) => ({ ...image, close() {} }));
    vi.stubGlobal('OffscreenCanvas', function () {
      return { getContext: () => context };
    });
  });
  afterEach(() => void vi.unstubAllGlobals());

  test('keep their colours, or become Pillow’s grey', async () => {
    const image = new Pixels(1, 2, [200, 100, 10, 255, 0, 30, 250, 255]);
    expect(await converted([image], { channels: 3 })).toEqual([200, 100, 10, 0, 30, 250]);
    expect(await converted([image, image], {})).toEqual([120, 46, 120, 46]);
  });

  test.each([
    [true, [127, 0, 127, 255]],
    [false, [127, 0, 128, 0]],
  ])('are inverted only on request (%s), and only in an image whose edge is light', async (inverts, expected) => {
    const pixels = await converted([framed(127), framed(128)], { height: 3, width: 4 }, inverts);
    expect([0, 5, 12, 17].map((pixel) => pixels[pixel])).toEqual(expected);
  });

  test.each([
    ['is transparent', new Pixels(1, 2, [0, 0, 0, 255, 0, 0, 0, 254]), resizing, [-0, -0, 2, 1]],
    ['has another shape', new Pixels(2, 1, Array(8).fill(255)), resizing, [-0, -0, 2, 1]],
    ['has to be cropped', new Pixels(1, 2, Array(8).fill(255)), { ...resizing, whole: [3, 8] }, [-3, -1, 8, 3]],
  ])('are drawn if the image %s', async (_, image, wanted, area) => {
    expect(await converted([image], { resizing: wanted })).toEqual([9, 9]);
    expect(drawImage.mock.lastCall!.slice(1)).toEqual(area);
  });
});
