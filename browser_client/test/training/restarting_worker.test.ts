import { expect, test } from 'vitest';
import { MAX_RETRIES, retryDelayMs, withRetries } from '../../src/objects/requests';
import { RestartingWorker, type WorkerLike } from '../../src/training/restarting_worker';

class FakeWorker implements WorkerLike {
  onmessage: WorkerLike['onmessage'] = null;
  onerror: WorkerLike['onerror'] = null;
  readonly received: unknown[] = [];
  ended = false;
  handled = false;

  postMessage(message: unknown): void {
    this.received.push(message);
  }

  terminate(): void {
    this.ended = true;
  }

  send(data: unknown): void {
    this.onmessage?.call(this as unknown as Worker, { data } as MessageEvent);
  }

  fail(message: string): void {
    const error = { message, preventDefault: () => (this.handled = true) };
    this.onerror?.call(this as unknown as Worker, error as unknown as ErrorEvent);
  }
}

function setUp() {
  const workers: FakeWorker[] = [];
  const [messages, crashes, delays]: [unknown[], string[], number[]] = [[], [], []];
  const make = (): FakeWorker => workers[workers.push(new FakeWorker()) - 1]!;
  const later = (work: () => void, ms: number): void => {
    delays.push(ms);
    work();
  };
  const worker = new RestartingWorker(
    make,
    (data) => messages.push(data),
    (reason) => crashes.push(reason),
    later,
  );
  return { worker, workers, messages, crashes, delays };
}

test('a worker that does not load is re-created and receives its messages again', () => {
  const { worker, workers, messages, crashes, delays } = setUp();
  worker.post('settings');
  workers[0]!.fail('not loaded');
  worker.post('more');
  workers[1]!.send('ready');

  expect(workers.map(({ ended, handled }) => [ended, handled])).toEqual([
    [true, true],
    [false, false],
  ]);
  expect(workers[1]!.received).toEqual(['settings', 'more']);
  expect([messages, crashes, delays]).toEqual([['ready'], [], [retryDelayMs(0)]]);
});

test('a worker that fails after its first message is not re-created', () => {
  const { workers, crashes } = setUp();
  workers[0]!.send('ready');
  workers[0]!.fail('a mistake');

  expect(workers[0]!.ended).toBe(false);
  expect([workers.length, crashes]).toEqual([1, ['a mistake']]);
});

test('a worker that was ended is not re-created', () => {
  const workers: FakeWorker[] = [];
  let restart = (): void => undefined;
  const worker = new RestartingWorker(
    () => {
      workers.push(new FakeWorker());
      return workers.at(-1)!;
    },
    () => undefined,
    () => undefined,
    (work) => (restart = work),
  );
  workers[0]!.fail('not loaded');
  worker.end();
  restart();
  expect(workers.map(({ ended, onmessage }) => [ended, onmessage])).toEqual([[true, null]]);
});

test('a worker that never loads is reported as crashed', () => {
  const { workers, crashes } = setUp();
  for (let attempt = 0; attempt < MAX_RETRIES; attempt++) workers.at(-1)!.fail('not loaded');
  expect([workers.length, crashes]).toEqual([MAX_RETRIES + 1, []]);
  workers.at(-1)!.fail('');
  expect([workers.length, crashes]).toEqual([MAX_RETRIES + 1, ['it did not load']]);
});

test.each([
  { failures: MAX_RETRIES, ends: 'done' },
  { failures: MAX_RETRIES + 1, ends: 'lost' },
])('work that fails $failures times is $ends', async ({ failures, ends }) => {
  const delays: number[] = [];
  let tries = 0;
  const work = (): Promise<string> =>
    tries++ < failures ? Promise.reject(new Error('lost')) : Promise.resolve('done');
  const sleep = (ms: number): Promise<void> => Promise.resolve(void delays.push(ms));

  expect(await withRetries(work, sleep).catch((error: Error) => error.message)).toBe(ends);
  expect(delays).toEqual([250, 500, 1_000, 2_000, 4_000, 8_000]);
});
