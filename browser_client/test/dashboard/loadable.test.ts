import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { startLoading } from '../../src/dashboard/loading';
import { GatewayError } from '../../src/gateway/api';
import { ObjectError } from '../../src/objects/store';

describe('a value of the dashboard', () => {
  beforeEach(() => void vi.useFakeTimers());
  afterEach(() => void vi.useRealTimers());

  const lost = new GatewayError('unreachable', 'The gateway cannot be reached.');

  test('is loaded again after a lost connection', async () => {
    const load = vi.fn().mockRejectedValueOnce(lost).mockResolvedValue(7);
    const onResult = vi.fn();
    startLoading(load, onResult);
    await vi.advanceTimersByTimeAsync(0);
    expect(onResult).toHaveBeenLastCalledWith({ value: null, problem: lost.message, isLoading: false });
    await vi.advanceTimersByTimeAsync(10_000);
    expect(onResult).toHaveBeenLastCalledWith({ value: 7, problem: '', isLoading: false });
    expect(load).toHaveBeenCalledTimes(2);
  });

  test('is not loaded again if the gateway refuses it, or if the view has changed', async () => {
    const refused = vi.fn().mockRejectedValue(new ObjectError('object_missing', 'no such object'));
    startLoading(refused, () => undefined);
    const left = vi.fn().mockRejectedValue(lost);
    const end = startLoading(left, () => undefined);
    await vi.advanceTimersByTimeAsync(0);
    end();
    await vi.advanceTimersByTimeAsync(60_000);
    expect(refused).toHaveBeenCalledOnce();
    expect(left).toHaveBeenCalledOnce();
  });
});
