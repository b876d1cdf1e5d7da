import { expect, test, vi } from 'vitest';
import { type ClassResults, parseDetails } from '../../src/runs/details';
import { readEntry } from '../../src/runs/entry';
import { needsMeasurement, summaryOf, userResults } from '../../src/runs/user_results';
import { UserSummary } from '../../src/schemas/generated/results';
import { vectors } from '../vectors';

interface Case {
  readonly name: string;
  readonly events: readonly { readonly type: string; readonly data: object }[];
  readonly details: unknown;
  readonly users: readonly (readonly [user: string, before: number, after: number])[];
  readonly summary: unknown;
}

const cases = vectors<Case[]>('user_results');
const REF = { size: 1, sha256: 'a'.repeat(64) };
/** The vectors leave out these references, to keep their file small. */
const REFS = { artifacts: REF, dataset: REF, details: REF, shard: REF, spec: REF, update: REF };
const entriesOf = ({ events }: Case) =>
  events.map((event, index) =>
    readEntry(JSON.stringify({ id: `id-${index}`, ...event, data: { ...REFS, ...event.data } }), index + 1),
  );
const detailsOf = ({ details }: Case): ClassResults | null =>
  details === null ? null : parseDetails(JSON.stringify(details));

test.each(cases)('the results for each user match those in Python: $name', async (vector) => {
  const results = await userResults(entriesOf(vector), detailsOf(vector), () => Promise.resolve());
  if (vector.summary === null) return expect(results).toBeNull();
  expect(results!.users.map(({ user, before, after }) => [user, before, after])).toEqual(vector.users);
  expect(summaryOf(results!)).toEqual(UserSummary(vector.summary, 'summary'));
});

test('the browser can draw while the events of many users are parsed', async () => {
  const vector = cases.find(({ name }) => name === 'many users with examples held back')!;
  const pause = vi.fn(() => Promise.resolve());
  await userResults(entriesOf(vector), null, pause);
  expect(pause).toHaveBeenCalled();
});

test('only personal models that no client measures need another measurement', () => {
  const names = cases.filter((vector) => needsMeasurement(entriesOf(vector))).map(({ name }) => name);
  expect(names).toEqual(['personal models that events do not measure', 'Ditto']);
});
