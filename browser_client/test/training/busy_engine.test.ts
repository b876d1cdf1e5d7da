import { expect, onTestFinished, test, vi } from 'vitest';
import { whileBusy } from '../../src/training/busy_engine';

test('an engine is reported once, and rests 10 seconds after its last job has ended or failed', async () => {
  const reports: unknown[] = [];
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  vi.stubGlobal('self', { postMessage: ({ engine }: { engine: unknown }) => reports.push(engine) });
  onTestFinished(() => void vi.useRealTimers().unstubAllGlobals());
  await whileBusy('gpu', async () => undefined);
  vi.advanceTimersByTime(9_999);
  const long = whileBusy('gpu', async () => {
    await whileBusy('gpu', async () => undefined);
    vi.advanceTimersByTime(60_000);
    throw new Error('lost');
  });
  await expect(long).rejects.toThrow('lost');
  vi.advanceTimersByTime(9_999);
  expect(reports).toEqual(['gpu']);
  vi.advanceTimersByTime(1);
  expect(reports).toEqual(['gpu', null]);
});
