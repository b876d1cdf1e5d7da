import { expect, onTestFinished, test, vi } from 'vitest';
import { drawCentre } from '../../src/training/shrink';

test.each([
  [200, 100, [], [-50, 0, 200, 100]],
  [200, 400, [], [0, -50, 100, 200]],
  [201, 201, ['200×200'], [0, 0, 100, 100]],
  [1_500, 1_000, ['1200×800', '600×400', '300×200'], [-25, 0, 150, 100]],
  [9_000, 9_000, ['3200×3200', '1600×1600', '800×800', '400×400', '200×200'], [0, 0, 100, 100]],
])('a photo of %i × %i pixels is halved through %j, and fills the square', (width, height, steps, area) => {
  const canvases: { width: number; size: string }[] = [];
  vi.stubGlobal('OffscreenCanvas', function (across: number, down: number) {
    const canvas = { width: across, height: down, size: `${across}×${down}`, getContext: () => ({ drawImage() {} }) };
    canvases.push(canvas);
    return canvas;
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  const [drawImage, close] = [vi.fn(), vi.fn()];
  drawCentre({ canvas: { width: 100 }, drawImage } as never, { width, height, close });
  expect([canvases.map(({ size }) => size), drawImage.mock.lastCall!.slice(1)]).toEqual([steps, area]);
  // The pixels of the photo and of each step are freed.
  expect([close.mock.calls.length, canvases.filter((canvas) => canvas.width > 0)]).toEqual([1, []]);
});
