import { expect, test } from 'vitest';
import type { Entry } from '../../src/runs/entry';
import { search } from '../../src/runs/event_filter';

function entry(
  type: string,
  data: { readonly round?: number; readonly user?: string } & Record<string, unknown>,
): Entry {
  const event = { type: `fedbus.${type}`, data } as unknown as Entry['event'];
  return { sequence: 1, time: '', type, id: '', cause: '', source: '', event, json: JSON.stringify({ type, data }) };
}

const closed = entry('round.closed', { round: 4, rejected: 0, reason: 'all' });
const rejected = entry('update.rejected', { round: 14, user: 'user-004', reason: 'its norm (1.07) is too large' });

test.each([
  ['', [closed, rejected]],
  ['rejected', [rejected]],
  ['Round 4', [closed]],
  ['round 14 user-004', [rejected]],
  ['round 4 user-004', []],
  ['NORM (1.07)', [rejected]],
  ['all', [closed]],
])('the filter "%s" selects the expected events', (text, expected) => {
  expect([closed, rejected].filter(search(text))).toEqual(expected);
});
