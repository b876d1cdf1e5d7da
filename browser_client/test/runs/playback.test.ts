import { describe, expect, test } from 'vitest';
import { idsOf } from '../../src/runs/entry';
import { Playback } from '../../src/runs/playback';
import { newRunView } from '../../src/runs/run_view';
import { vectors } from '../vectors';
import { foldStored, runJson, shownOf, type StoredEvent } from './views';

interface Case {
  readonly name: string;
  readonly run: string;
  readonly entries: readonly (StoredEvent | { readonly progress: unknown })[];
  readonly views: readonly { readonly after: number; readonly view: unknown }[];
}

const cases = vectors<Case[]>('run_views');
const json = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

/** Return the events of a test vector as in the stream: each once, in order, with an id. */
function eventsOf({ entries }: Case): (StoredEvent & { readonly text: string })[] {
  const seen = new Set<number>();
  return entries.flatMap((entry) => {
    if ('progress' in entry || seen.has(entry.sequence)) return [];
    seen.add(entry.sequence);
    const id = `id-${entry.sequence}`;
    const causationid = entry.sequence > 1 ? `id-${entry.sequence - 1}` : undefined;
    return [{ ...entry, text: JSON.stringify({ id, causationid, ...(entry.event as object) }) }];
  });
}

function playbackOf(vector: Case): Playback {
  const playback = new Playback(vector.run);
  for (const { text, sequence, time } of eventsOf(vector)) playback.push(text, sequence, time);
  return playback;
}

describe('a playback', () => {
  test('is read once its view includes all existing events, and stays so', () => {
    const playback = playbackOf(cases[0]!);
    expect(playback.isRead).toBe(false);
    while (playback.work(1));
    expect(playback.isRead).toBe(false);
    playback.caughtUp();
    expect(playback.isRead).toBe(true);
    playback.seek(1);
    expect(playback.isRead).toBe(true);
  });

  test.each(cases)('shows the run as it was after every event: $name', (vector) => {
    const playback = playbackOf(vector);
    while (playback.work(1));
    const events = eventsOf(vector);
    const expected = events.map((_, at) => {
      const view = newRunView(vector.run);
      for (const event of events.slice(0, at + 1)) foldStored(view, event);
      return json(runJson(view));
    });
    expect(json(runJson(playback.view))).toEqual(expected.at(-1));
    // Seek to every position, backwards and forwards.
    for (const position of [events.length, 1, ...events.keys()].filter((candidate) => candidate > 0)) {
      playback.seek(position);
      while (playback.work(1));
      expect(json(runJson(playback.view)), `after ${position}`).toEqual(expected[position - 1]);
    }
    playback.seek(null);
    while (playback.work(1));
    expect(json(runJson(playback.view))).toEqual(expected.at(-1));
  });

  test('matches the view in Python, even if the stream is sent repeatedly', () => {
    const vector = cases.find(({ name }) => name === 'an update between decision and close')!;
    const playback = new Playback(vector.run);
    for (let times = 0; times < 3; times++) {
      for (const { text, sequence, time } of eventsOf(vector)) {
        playback.push(text, sequence, time);
        playback.work(5);
      }
    }
    expect(playback.entries).toHaveLength(eventsOf(vector).length);
    expect(json(runJson(playback.view))).toEqual(shownOf(vector.views.at(-1)!.view));
  });

  test('stops processing when its time is up', () => {
    const playback = playbackOf(cases.find(({ name }) => name === 'a whole run')!);
    let now = 0;
    expect(playback.work(1, () => (now += 1))).toBe(true);
    expect(playback.entries.length).toBeLessThanOrEqual(16);
  });

  test('moves by a time, but always to another event', () => {
    const playback = new Playback('shop');
    [0, 1, 2, 60].forEach((minutes, at) => {
      const time = new Date(minutes * 60_000).toISOString();
      playback.push(JSON.stringify({ id: `${at}`, type: 'fedbus.other' }), at + 1, time);
    });
    const moved = (ms: number): number => {
      playback.seek(playback.positionAfter(ms));
      while (playback.work(1));
      return playback.position;
    };
    while (playback.work(1));
    expect([moved(-3_600_000), moved(90_000), moved(90_000), moved(90_000)]).toEqual([1, 2, 3, 4]);
    expect([moved(-90_000), moved(-90_000)]).toEqual([3, 1]);
  });

  test('finds the events about a user up to the shown time', () => {
    const playback = playbackOf(cases.find(({ name }) => name === 'a whole run')!);
    while (playback.work(1));
    const submitted = playback.latest('update.submitted')!;
    const { user, round } = idsOf(submitted) as { user: string; round: number };
    const events = playback.entries.filter((entry) => idsOf(entry).user === user);
    expect(playback.eventsOf(user)).toEqual(events);
    expect(playback.latest('update.submitted', round, user)).toBe(submitted);
    expect(playback.latest('update.submitted', round + 1, user)).toBeNull();
    playback.seek(playback.entries.indexOf(submitted));
    while (playback.work(1));
    expect(playback.eventsOf(user)).toEqual(events.slice(0, events.indexOf(submitted)));
    expect(playback.latest('update.submitted', round, user)).toBeNull();
  });

  test('finds the cause and the effects of an event', () => {
    const playback = playbackOf(cases[0]!);
    while (playback.work(1));
    const [first, second] = playback.entries;
    expect(playback.causeOf(second!)).toBe(first);
    expect(playback.effectsOf(first!)).toEqual([second]);
    expect(playback.causeOf(first!)).toBeNull();
    expect(playback.withSequence(second!.sequence)).toBe(second);
    expect(playback.withSequence(9_999)).toBeNull();
  });

  test('reports a malformed event and keeps all others', () => {
    const vector = cases[0]!;
    const playback = new Playback(vector.run);
    const [first, ...rest] = eventsOf(vector);
    playback.push(first!.text, first!.sequence, first!.time);
    playback.push('{"id":"x","type":"fedbus.round.planned"}', first!.sequence + 0.5);
    for (const { text, sequence, time } of rest) playback.push(text, sequence, time);
    while (playback.work(1));
    expect(playback.problem).toContain('round.planned');
    expect(playback.entries).toHaveLength(rest.length + 1);
  });
});
