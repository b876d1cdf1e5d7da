import { expect, test } from 'vitest';
import { describeClient } from '../../src/dashboard/parts/task_panel';
import type { ActiveTask, ClientView } from '../../src/gateway/client';

const progress = {
  phase: 'train',
  images_seen: 9,
  mismatched_images: 2,
  trained_images: 7,
  loss: 1,
  share: 0.5,
} as const;
const task = {
  contents: { exhibit: { type: 'texts', texts: [] }, select: 'mismatched', kind: 'text-classification' },
  progress,
} as unknown as ActiveTask;
const view = { running: true, current: task, download: null, connection: 'open', speedReason: 'fast' } as ClientView;

test('a tab that was paused finishes its task', () => {
  const working = 'Training on the 2 of 9 texts that the model misclassified.';
  expect(describeClient(view, false)).toBe(working);
  expect(describeClient({ ...view, running: false }, false)).toBe(`${working} Then the tab pauses.`);
  expect(describeClient({ ...view, running: false, current: null }, false)).toBe('Paused. The tab takes no new tasks.');
});
