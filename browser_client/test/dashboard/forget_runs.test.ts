import { expect, test } from 'vitest';
import { runsToForget } from '../../src/dashboard/model';
import type { RunFeed } from '../../src/gateway/feed';
import { Playback } from '../../src/runs/playback';

function opened(name: string, events: number, feed = {} as RunFeed | null) {
  const playback = new Playback(name);
  for (let at = 1; at <= events; at++) playback.push(JSON.stringify({ id: `${at}`, type: 'fedbus.other' }), at);
  while (playback.work(5));
  return [name, { playback, feed }] as const;
}

test('runs that are not shown are forgotten if there are too many events, the earliest first', () => {
  const runs = new Map([opened('file', 5, null), opened('a', 5), opened('b', 5), opened('c', 5)]);
  expect(runsToForget(runs, ['c'], 20)).toEqual([]);
  expect(runsToForget(runs, ['c'], 15)).toEqual(['a']);
  expect(runsToForget(runs, ['a'], 14)).toEqual(['b', 'c']);
  expect(runsToForget(runs, ['a', 'b', 'c'], 0)).toEqual([]);
});
