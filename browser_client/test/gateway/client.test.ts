import { beforeEach, describe, expect, test } from 'vitest';
import { Client, type ClientView } from '../../src/gateway/client';
import type { ServerMessage, UpdateMetrics } from '../../src/schemas/generated/protocol';
import type { Trainer, TrainerCommand, TrainerEvent } from '../../src/training/trainer';
import { FakeNetwork, WELCOME } from '../fakes';
import { termsOf } from '../privacy/helpers';

const REF = { size: 1, sha256: 'a'.repeat(64) };
const METRICS: UpdateMetrics = {
  predictions: [1],
  examples: 1,
  mismatched_images: 1,
  trained_images: 7,
  loss_first: 2,
  loss_last: 1,
  losses: [],
  predict_s: 0,
  train_s: 0,
  platform: 'browser' as const,
};
const SHOWN = {
  exhibit: { type: 'images', pictures: { count: 1, height: 1, width: 1, channels: 1, data: new Uint8Array(1) } },
  tokenizer: null,
  classes: ['x'],
  own: false,
  terms: null,
  select: 'mismatched',
  kind: 'image-classification',
} as const;

class FakeTrainer implements Trainer {
  onEvent: (event: TrainerEvent) => void = () => undefined;
  onCrash: (reason: string) => void = () => undefined;
  readonly commands: TrainerCommand[] = [];

  post(command: TrainerCommand): void {
    this.commands.push(command);
  }

  end(): void {
    throw new Error('a client never ends its trainer');
  }

  /** Report a loaded engine with this speed. */
  becomeReady(speed: number | null = 20): void {
    this.onEvent({ type: 'ready', engine: 'engine', reason: 'the only one' });
    this.onEvent({ type: 'measured', speed, threaded: true, reason: 'measured' });
  }

  received(): string[] {
    return this.commands.map((command) => `${command.type} ${'lease' in command ? command.lease : ''}`);
  }

  finish(lease: string): void {
    const bytes = Uint8Array.from({ length: 20 }, (_, k) => k);
    this.onEvent({ type: 'done', lease, bytes, sha256: 'b'.repeat(64), metrics: METRICS });
  }
}

let network: FakeNetwork;
let trainer: FakeTrainer;
let client: Client;

const receive = (message: ServerMessage): void => network.socket.receive(message);
const assign = (lease: string): void =>
  receive({
    type: 'assignment',
    lease,
    task: {
      run: 'r',
      round: 1,
      user: lease,
      shard: REF,
      labels: [0],
      spec: REF,
      seed: 1,
      epochs: null,
      state: null,
      holder: null,
      weights: [],
    },
  });

/** The view at each change that the client has reported. */
let reported: ClientView[];

beforeEach(() => {
  reported = [];
  network = new FakeNetwork();
  trainer = new FakeTrainer();
  client = new Client(
    trainer,
    (handlers) => network.connection(handlers),
    () => reported.push({ ...client.view }),
  );
  client.start();
  trainer.becomeReady();
  trainer.commands.length = 0;
  network.welcome();
});

describe('the client', () => {
  test('names the run of its own examples in a new greeting, which keeps its leases', () => {
    assign('a');
    client.announceOwnExamples('r');
    client.announceOwnExamples('r');
    expect(network.sockets).toHaveLength(2);
    network.welcome();
    expect(network.socket.sent[0]).toMatchObject({ own_examples_in: 'r', resume: ['a'] });
  });

  test('counts an update from own examples only once it is accepted', () => {
    for (const lease of ['revoked', 'accepted', 'other']) {
      assign(lease);
      trainer.onEvent({ type: 'started', lease, ...SHOWN, own: lease !== 'other' });
      trainer.finish(lease);
      if (lease === 'revoked') receive({ type: 'task.revoked', lease, reason: 'another client was faster' });
      else receive({ type: 'upload.accepted', lease, upload: 1 });
    }
    expect([client.view.done, client.view.ownDone]).toEqual([2, 1]);
  });

  test('connects only once it is started and its engine is measured', () => {
    const idle = new FakeNetwork();
    const fresh = new FakeTrainer();
    const other = new Client(
      fresh,
      (handlers) => idle.connection(handlers),
      () => undefined,
    );
    other.start();
    expect(idle.sockets).toHaveLength(0);
    expect(fresh.received()).toEqual(['measure ']);
    fresh.onEvent({ type: 'ready', engine: 'engine', reason: 'the only one' });
    expect(idle.sockets).toHaveLength(0);
    fresh.becomeReady();
    expect(idle.sockets).toHaveLength(1);
  });

  test.each([24.5, null])('measures its speed once and reports it: %s', (speed) => {
    const idle = new FakeNetwork();
    const fresh = new FakeTrainer();
    const other = new Client(
      fresh,
      (handlers) => idle.connection(handlers),
      () => undefined,
    );
    other.start();
    fresh.becomeReady(speed);
    idle.welcome();
    expect(idle.socket.sent[0]).toMatchObject({ type: 'hello', speed });
    other.pause();
    other.start();
    expect(fresh.received()).toEqual(['measure ']);
  });

  test('shows why no engine can train, and does not connect', () => {
    const idle = new FakeNetwork();
    const fresh = new FakeTrainer();
    const other = new Client(
      fresh,
      (handlers) => idle.connection(handlers),
      () => undefined,
    );
    other.start();
    fresh.onEvent({ type: 'unable', reason: 'engine_unknown: unknown engine "quick"' });
    expect(other.view).toMatchObject({ stuck: true, problem: 'engine_unknown: unknown engine "quick"' });
    expect(other.view.fault).toEqual({ code: 'engine_unknown', message: 'unknown engine "quick"' });
    expect(idle.sockets).toHaveLength(0);
  });

  test('as a visitor holds one place, and gives up place and request without examples', () => {
    client.limitTasks(1);
    assign('a');
    client.limitTasks(0);
    expect(trainer.received().at(-1)).toBe('drop a');
    client.limitTasks(1);
    expect(network.socket.types()).toEqual(['hello', 'ready', 'task.failed', 'ready']);
    client.limitTasks(0);
    network.welcome();
    expect(network.socket.types()).toEqual(['hello']);
  });

  test('requests one task, and the next one while the first is training', () => {
    expect(network.socket.types()).toEqual(['hello', 'ready']);
    assign('a');
    expect(network.socket.types()).toEqual(['hello', 'ready', 'ready']);
    assign('b');
    expect(network.socket.types()).toEqual(['hello', 'ready', 'ready']);
    expect(trainer.received()).toEqual(['prepare a', 'run a', 'prepare b']);
  });

  test('trains the next task while the update of the first is uploading', () => {
    assign('a');
    assign('b');
    trainer.finish('a');
    expect(trainer.received().at(-1)).toBe('run b');
    expect(network.socket.types().slice(3)).toEqual(['upload.begin', 'ready']);
    receive({ type: 'upload.offset', upload: 1, offset: 0 });
    expect(network.socket.frames).toHaveLength(3);
    receive({ type: 'upload.offset', upload: 1, offset: 20 });
    expect(network.socket.types().at(-1)).toBe('upload.commit');
    receive({ type: 'upload.accepted', lease: 'a', upload: 1 });
    expect(client.view).toMatchObject({ done: 1, uploads: [] });
  });

  test('shows a download only until its task fails', () => {
    assign('a');
    trainer.onEvent({ type: 'download', ref: { ...REF, size: 10 }, loaded: 3 });
    expect(client.view.download).toEqual({ loaded: 3, size: 10 });
    trainer.onEvent({ type: 'failed', lease: 'a', reason: 'the download stopped' });
    expect(client.view.download).toBeNull();
  });

  test('reports the progress of a task', () => {
    assign('a');
    trainer.onEvent({ type: 'started', lease: 'a', ...SHOWN });
    const progress = {
      phase: 'train',
      images_seen: 1,
      mismatched_images: 1,
      trained_images: 7,
      loss: 2,
      share: 1,
    } as const;
    trainer.onEvent({ type: 'progress', lease: 'a', progress, predictions: [1] });
    const { share: _, ...sent } = progress;
    expect(network.socket.sent.at(-1)).toEqual({ type: 'progress', lease: 'a', ...sent });
    expect(client.view.shown?.progress).toEqual(progress);
  });

  test('resumes the tasks that it still has after a reconnect, and drops the others', () => {
    assign('a');
    assign('b');
    trainer.finish('a');
    network.socket.disconnect();
    expect(client.view.connection).toBe('waiting');
    network.now = 60_000;
    client.tick();
    network.welcome(['a']);
    expect(network.socket.sent[0]).toMatchObject({ type: 'hello', resume: ['a', 'b'] });
    expect(network.socket.types().slice(1)).toEqual(['upload.begin', 'ready']);
    expect(trainer.received().at(-1)).toBe('drop b');
    receive({ type: 'upload.offset', upload: 1, offset: 16 });
    expect(network.socket.frames).toHaveLength(1);
  });

  test('finishes training while it is disconnected, and uploads afterwards', () => {
    assign('a');
    network.socket.disconnect();
    trainer.finish('a');
    network.now = 60_000;
    client.tick();
    network.welcome(['a']);
    expect(network.socket.types()).toEqual(['hello', 'upload.begin', 'ready']);
  });

  test('drops a revoked task, running or not', () => {
    assign('a');
    assign('b');
    receive({ type: 'task.revoked', lease: 'b', reason: 'the round is over' });
    expect(trainer.received()).toEqual(['prepare a', 'run a', 'prepare b']);
    receive({ type: 'task.revoked', lease: 'a', reason: 'the round is over' });
    expect(trainer.received().at(-1)).toBe('drop a');
    trainer.finish('a');
    expect(network.socket.types()).not.toContain('upload.begin');
  });

  describe('shows', () => {
    const showImages = (lease: string): void => trainer.onEvent({ type: 'started', lease, ...SHOWN });
    const shown = (): string | undefined => client.view.shown?.lease;

    beforeEach(() => {
      assign('a');
      showImages('a');
    });

    test.each<[string, () => void]>([
      ['was revoked', () => receive({ type: 'task.revoked', lease: 'a', reason: 'another client did the task' })],
      [
        'was not resumed after a reconnect',
        () => {
          network.socket.disconnect();
          network.now = 60_000;
          client.tick();
          network.welcome([]);
        },
      ],
      ['failed', () => trainer.onEvent({ type: 'failed', lease: 'a', reason: 'no memory' })],
      [
        'was finished by another client first',
        () => {
          trainer.finish('a');
          receive({ type: 'upload.rejected', lease: 'a', upload: 1, code: 'duplicate', reason: 'the task was over' });
        },
      ],
    ])('no task after it %s', (_, end) => {
      expect(shown()).toBe('a');
      end();
      expect(client.view.shown).toBeNull();
    });

    test('an accepted task until the next one has images, and again if that one is revoked', () => {
      trainer.finish('a');
      receive({ type: 'upload.accepted', lease: 'a', upload: 1 });
      assign('b');
      expect(shown()).toBe('a');
      showImages('b');
      expect(shown()).toBe('b');
      receive({ type: 'task.revoked', lease: 'b', reason: 'another client did the task' });
      expect(shown()).toBe('a');
    });
  });

  test('returns a failed task, and stops after three in a row', () => {
    for (const lease of ['a', 'b', 'c']) {
      assign(lease);
      trainer.onEvent({ type: 'failed', lease, reason: 'x'.repeat(900) });
      expect(network.socket.sent.filter(({ type }) => type === 'task.failed').at(-1)).toEqual({
        type: 'task.failed',
        lease,
        reason: 'x'.repeat(500),
      });
    }
    expect(client.view).toMatchObject({ stuck: true, running: false, connection: 'closed' });
  });

  test('disconnects when paused, so that no run counts on it, and connects again to continue', () => {
    client.pause();
    expect(client.view).toMatchObject({ connection: 'closed', paused: true });
    client.start();
    network.welcome();
    expect(network.socket.types()).toEqual(['hello', 'ready']);
  });

  test('stays connected after a pause until its last update is accepted', () => {
    assign('a');
    client.pause();
    trainer.finish('a');
    expect(client.view.connection).toBe('open');
    network.socket.receive({ type: 'upload.accepted', lease: 'a', upload: 1 });
    expect(reported.find(({ done }) => done === 1)!.uploads).toEqual([]);
    expect(client.view.connection).toBe('closed');
  });

  test('finishes its task after a pause, returns the queued one and accepts no others', () => {
    assign('a');
    assign('b');
    client.pause();
    expect(network.socket.sent.at(-1)).toEqual({ type: 'task.failed', lease: 'b', reason: 'the client paused' });
    trainer.finish('a');
    expect(network.socket.types().slice(-2)).toEqual(['task.failed', 'upload.begin']);
    assign('c');
    expect(network.socket.sent.at(-1)).toMatchObject({ type: 'task.failed', lease: 'c' });
    client.start();
    expect(network.socket.types().at(-1)).toBe('ready');
  });

  test('counts a rejected update and shows the reason', () => {
    assign('a');
    trainer.finish('a');
    receive({ type: 'upload.rejected', lease: 'a', upload: 1, code: 'norm', reason: 'too large' });
    expect(client.view).toMatchObject({ done: 0, rejected: 1, problem: expect.stringContaining('too large') });
  });

  test.each(['stale', 'duplicate'])('shows no problem if another client was faster (%s)', (code) => {
    assign('a');
    trainer.finish('a');
    receive({ type: 'upload.rejected', lease: 'a', upload: 1, code, reason: 'the task was over' });
    expect(client.view).toMatchObject({ done: 0, rejected: 0, problem: '', uploads: [] });
  });

  test.each(['token', 'version', 'replaced'])('does not reconnect after a final error (%s)', (code) => {
    receive({ type: 'error', code, message: 'no' });
    network.now = 600_000;
    client.tick();
    expect(client.view).toMatchObject({ stuck: true, problem: `${code}: no` });
    expect(network.sockets).toHaveLength(1);
  });

  test('shows any other error, and reconnects after the close', () => {
    receive({ type: 'error', code: 'full', message: 'later' });
    network.socket.disconnect();
    network.now = 60_000;
    client.tick();
    expect(client.view).toMatchObject({ stuck: false, problem: 'full: later' });
    expect(client.view.fault).toEqual({ code: 'full', message: 'later' });
    expect(network.sockets).toHaveLength(2);
  });

  test('ignores a repeated assignment', () => {
    assign('a');
    assign('a');
    expect(trainer.received()).toEqual(['prepare a', 'run a']);
  });

  test('stops if the trainer crashes', () => {
    trainer.onCrash('out of memory');
    expect(client.view).toMatchObject({
      stuck: true,
      problem: 'the training worker stopped, reload the page: out of memory',
    });
  });

  test('uploads chunks of the size in the welcome', () => {
    expect(WELCOME.chunk_bytes).toBe(8);
    assign('a');
    trainer.finish('a');
    receive({ type: 'upload.offset', upload: 1, offset: 0 });
    expect(network.socket.frames.map(({ length }) => length - 12)).toEqual([8, 8, 4]);
  });
});

describe('protected runs', () => {
  const sent = (type: string): unknown[] => network.socket.sent.filter((message) => message.type === type);

  test('progress has only the phase and does not count steps, and a failure has no details', () => {
    assign('a');
    trainer.onEvent({ type: 'started', lease: 'a', ...SHOWN, terms: termsOf() });
    const progress = { images_seen: 5, mismatched_images: 2, trained_images: 3, loss: 1, share: 0.5 };
    for (let step = 0; step < 3; step++) {
      trainer.onEvent({ type: 'progress', lease: 'a', progress: { ...progress, phase: 'train' }, predictions: [] });
    }
    trainer.onEvent({ type: 'failed', lease: 'a', reason: '7 labels for 5 examples', isMasked: true });
    expect(sent('progress')).toEqual([{ type: 'progress', lease: 'a', phase: 'train', images_seen: 0 }]);
    expect(JSON.stringify(sent('task.failed'))).not.toContain('labels');
    expect(client.view.problem).toBe('7 labels for 5 examples');
  });

  test('after a lost connection the same bytes and seals are sent again', () => {
    assign('a');
    const bytes = Uint8Array.of(1, 2);
    trainer.onEvent({ type: 'done', lease: 'a', bytes, sha256: 'b'.repeat(64), metrics: METRICS, seals: ['sealed'] });
    const { frames } = network.socket;
    network.socket.disconnect();
    network.now += 1_000;
    client.tick();
    network.welcome(['a']);
    expect(new TextDecoder().decode(frames[0])).toContain('"seals":["sealed"]');
    expect([network.sockets.length, network.socket.frames]).toEqual([2, frames]);
  });

  test('refusals do not stop the client, and a new policy gets a new connection', () => {
    for (const lease of ['a', 'b', 'c']) {
      assign(lease);
      trainer.onEvent({ type: 'refused', lease, reason: 'it is plain' });
    }
    expect(sent('task.failed').at(-1)).toMatchObject({ lease: 'c', reason: 'it is plain', refuses_run: true });
    expect(client.view).toMatchObject({ stuck: false, problem: 'The tab has refused run r, because it is plain.' });
    expect(client.view.fault?.code).toBe('run_refused');
    trainer.onEvent({ type: 'policy' });
    trainer.onEvent({ type: 'policy' });
    expect([network.sockets.length, client.view.problem]).toEqual([2, '']);
  });
});
