import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { GatewayError } from '../../src/gateway/responses';
import type { ClientView } from '../../src/gateway/client';
import { Phone, type PhoneClient } from '../../src/lesson/phone/phone';
import { Reporter } from '../../src/lesson/phone/reporter';
import { keepSeat, keptSeat } from '../../src/lesson/phone/storage';
import { MAX_PHOTOS, type PhoneReport, type PhoneView } from '../../src/schemas/generated/lesson';
import type { OwnExamples } from '../../src/training/own_examples';

// Node has no canvas. A photo is one byte here: the thing that the model sees in it.
vi.mock('../../src/lesson/photos', () => ({ shrunk: async (file: Blob) => (file.size === 1 ? file : null) }));
const photo = (thing: number): Blob => new Blob([Uint8Array.of(thing)]);
const SEAT = { code: '123456', token: 'mine' };
const stored = { localStorage: new Map<string, string>(), sessionStorage: new Map<string, string>() };

beforeEach(() => {
  vi.stubGlobal('ImageData', class {});
  for (const [name, items] of Object.entries(stored)) {
    items.clear();
    const getItem = (key: string): string | null => items.get(key) ?? null;
    vi.stubGlobal(name, { getItem, setItem: items.set.bind(items), removeItem: items.delete.bind(items) });
  }
  keepSeat(SEAT);
});
afterEach(() => vi.unstubAllGlobals());

class Setup {
  readonly reports: PhoneReport[] = [];
  readonly calls: string[] = [];
  own: OwnExamples | null = null;
  isReachable = true;
  readonly phone: Phone;

  constructor(seat = SEAT) {
    const client: PhoneClient = {
      view: { connection: 'open', problem: '' } as ClientView,
      start: () => undefined,
      pause: () => this.calls.push('pause'),
      reconnect: () => this.calls.push('reconnect'),
      disconnect: () => this.calls.push('disconnect'),
      trainOn: (own) => (this.own = own),
      shardOf: async (_, photos) =>
        new Uint8Array(await new Blob(photos.filter((p) => p instanceof Blob)).arrayBuffer()),
      guess: async (_, shard) => Array.from(shard ?? this.own!.shard, (index) => [{ index, share: 1 }]),
    };
    const post = async (_: unknown, init?: RequestInit): Promise<Response> => {
      if (!this.isReachable) throw new TypeError('no network');
      this.reports.push(JSON.parse(init!.body as string) as PhoneReport);
      return new Response('{}');
    };
    const reporter = new Reporter(post, async () => void (this.isReachable = true));
    this.phone = new Phone(
      seat,
      reporter,
      () => client,
      () => undefined,
    );
    this.show({});
  }

  show(changes: Partial<PhoneView>): void {
    const ref = { sha256: 'a', size: 1 };
    const first = { animal: 'Otter', things: ['cup', 'pen', 'key'], artifacts: ref, model: ref, round: 0, sent: 0 };
    this.phone.onView({ ...first, may_cheat: 'none', loudness: 5, ...this.phone.view, ...changes } as PhoneView);
  }

  /** Add a photo of each thing. The model takes the one of the key for `last`. */
  async fill(last = 2): Promise<this> {
    for (const [at, thing] of ['cup', 'pen', 'key'].entries()) await this.phone.add(thing, [photo(at < 2 ? at : last)]);
    await this.reported({ photos: [1, 1, 1], is_loaded: true });
    return this;
  }

  reported(report: Partial<PhoneReport>): Promise<void> {
    return vi.waitFor(() => expect(this.reports.at(-1)).toMatchObject(report), { interval: 1 });
  }
}

test('a phone trains on its photos, reports the score of each model, and never trains on a tried photo', async () => {
  const setup = await new Setup().fill(0);
  const { own, phone } = setup;
  expect(own).toMatchObject({ run: null, labels: [0, 1, 2], scale: 1 });
  await phone.tryPhoto(photo(1));
  setup.show({ round: 1 });
  await setup.reported({ score: { round: 1, right: 2, of: 3 } });
  await vi.waitFor(() => expect(phone.tried).toMatchObject({ view: { round: 1 }, guesses: [{ index: 1 }] }));
  expect(setup.own).toBe(own);
  for (const each of phone.photos) phone.remove(each);
  await setup.reported({ photos: [0, 0, 0], is_loaded: true, score: null });
  expect(setup.own).toBeNull();
});

test('a phone names files that are no photos, and takes no more than the limit', async () => {
  const { phone } = new Setup();
  await phone.add('cup', [new Blob(['text']), photo(0)]);
  expect([phone.counts, phone.notice?.text]).toEqual([[1, 0, 0], expect.stringContaining('not a photo')]);
  await phone.add('cup', new Array<Blob>(MAX_PHOTOS - 1).fill(photo(0)));
  expect(phone.notice).toBeNull();
  await phone.add('cup', [photo(0)]);
  expect([phone.counts, phone.notice?.text]).toEqual([[MAX_PHOTOS, 0, 0], expect.stringContaining('enough')]);
});

test('photos survive a reload and a correction of their thing, but not another lesson', async () => {
  await new Setup().fill();
  const reloaded = new Setup();
  await reloaded.reported({ score: { round: 0, right: 3, of: 3 } });
  reloaded.show({ things: ['cup', 'pencil'] });
  await reloaded.reported({ photos: [1, 1], is_loaded: true });
  expect(reloaded.own?.labels).toEqual([0, 1]);
  expect(new Setup({ code: '654321', token: 'next' }).phone.photos).toEqual([]);
  expect(stored.sessionStorage.size).toBe(0);
});

test('a saboteur swaps labels, shouts only if allowed and wanted, and can undo both', async () => {
  const setup = await new Setup().fill();
  const expectCheating = async (cheats: PhoneView['may_cheat'], labels: number[], scale: number): Promise<void> => {
    expect(setup.own).toMatchObject({ labels, scale });
    await setup.reported({ cheats, score: { round: 0, right: 3, of: 3 } });
  };
  setup.show({ may_cheat: 'loud' });
  await expectCheating('quiet', [1, 2, 0], 1);
  setup.phone.wish('loud');
  await expectCheating('loud', [1, 2, 0], 5);
  setup.show({ may_cheat: 'quiet' });
  await expectCheating('quiet', [1, 2, 0], 1);
  setup.phone.wish('none');
  await expectCheating('none', [0, 1, 2], 1);
  setup.show({ may_cheat: 'none' });
  setup.show({ may_cheat: 'quiet' });
  await expectCheating('quiet', [1, 2, 0], 1);
});

test('the teacher shouts for a saboteur who has stopped, and for no honest phone', async () => {
  const setup = await new Setup().fill();
  setup.show({ may_cheat: 'loud' });
  setup.phone.wish('none');
  setup.show({ is_forced: true });
  expect(setup.own).toMatchObject({ labels: [1, 2, 0], scale: 5 });
  await setup.reported({ cheats: 'loud' });
  setup.show({ may_cheat: 'none' });
  expect(setup.own).toMatchObject({ labels: [0, 1, 2], scale: 1 });
});

test('a hidden page says so once, and returns with a new connection and a report that arrives', async () => {
  const setup = await new Setup().fill();
  const before = setup.reports.length;
  setup.phone.setHidden(true);
  setup.show({ round: 1, state: 'away', may_cheat: 'quiet' });
  expect(setup.reports.slice(before)).toMatchObject([{ is_away: true }]);
  setup.isReachable = false;
  setup.phone.setHidden(false);
  await setup.reported({ is_away: false, score: { round: 1, right: 3, of: 3 } });
  expect(setup.calls).toEqual(['pause', 'reconnect']);
});

test('a phone repeats its report after a lost connection', async () => {
  const setup = await new Setup().fill();
  setup.phone.onError(new GatewayError('unreachable', ''));
  setup.reports.length = 0;
  setup.show({});
  await setup.reported({ photos: [1, 1, 1] });
  expect(setup.calls).toEqual(['reconnect']);
});

test.each([
  ['the end', (setup: Setup) => setup.show({ is_over: true })],
  ['a refused token', (setup: Setup) => setup.phone.onError(new GatewayError('token', ''))],
])('%s deletes everything but the model', async (_, end) => {
  const setup = await new Setup().fill();
  const { phone } = setup;
  const adding = phone.add('cup', [photo(0)]);
  end(setup);
  await adding;
  expect([phone.deleted, phone.photos, phone.checked?.photos, setup.own]).toEqual([3, [], [], null]);
  expect([stored.sessionStorage.size, keptSeat(), setup.calls]).toEqual([0, null, ['disconnect']]);
  await phone.tryPhoto(photo(2));
  await vi.waitFor(() => expect(phone.tried?.guesses).toEqual([{ index: 2, share: 1 }]), { interval: 1 });
});

test('a second tab says where the photos are, and a pupil can delete them without the laptop', async () => {
  const { phone: first } = await new Setup().fill();
  const tabsPhotos = sessionStorage.getItem('fedbus.lesson.photos')!;
  sessionStorage.removeItem('fedbus.lesson.photos');
  expect([first.hasOtherTab, new Setup().phone.hasOtherTab]).toEqual([false, true]);
  sessionStorage.setItem('fedbus.lesson.photos', tabsPhotos);
  first.end();
  expect([first.deleted, keptSeat(), new Setup().phone.photos]).toEqual([3, null, []]);
});
