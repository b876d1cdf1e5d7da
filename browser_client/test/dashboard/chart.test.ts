// @vitest-environment happy-dom
/** The vertical axis and the legend of a line chart. */
import { type ComponentProps, h } from 'preact';
import { expect, test, vi } from 'vitest';
import { LineChart } from '../../src/dashboard/parts/charts';
import { show, texts, useDom } from '../dom';
import { pause } from './visit';

useDom();

/** Draw a curve with these values at 1, 2 and so on. */
async function draw(values: number[], props: Partial<ComponentProps<typeof LineChart>> = {}): Promise<void> {
  const curves = [{ name: 'score', colour: 'accent', points: values.map((y, index) => [index + 1, y] as const) }];
  show(() => h(LineChart, { title: 'Scores', xLabel: 'round', format: (y) => `${y} kg`, curves, ...props }));
  await pause();
}

test.each([
  { values: [52, 78], props: {}, ends: [50, 80] },
  { values: [52, 78], props: { includes: [20, 100] }, ends: [20, 100] },
  { values: [-900, 52, 78], props: { span: 26 }, ends: [50, 80] },
  { values: [1, 400], props: {}, ends: [0, 400] },
  { values: [-19, 10], props: {}, ends: [-20, 10] },
])('the ticks for $values with $props reach $ends', async ({ values, props, ends }) => {
  const fillText = vi.fn();
  const canvas = new Proxy({}, { get: (_, name) => (name === 'fillText' ? fillText : () => undefined) });
  vi.spyOn(HTMLCanvasElement.prototype, 'getContext').mockReturnValue(canvas as never);
  await draw(values, props);
  const ticks = fillText.mock.calls.flatMap(([text]) => (String(text).endsWith('kg') ? parseFloat(text) : []));
  expect([Math.min(...ticks), Math.max(...ticks)]).toEqual(ends);
});

test('the legend follows the last point, unless it rests at another', async () => {
  await draw([52, 78], { end: 5 });
  expect(texts('.u-value')).toEqual(['2', '78 kg']);
  await draw([52, 78, 61], { end: 5 });
  expect(texts('.u-value')).toEqual(['3', '61 kg']);
  await draw([52, 78, 61], { end: 5, restsAt: 1 });
  expect(texts('.u-value')).toEqual(['1', '52 kg']);
});
