import { expect, test } from 'vitest';
import { type DataOf, readEntry } from '../../src/runs/entry';
import { ModelChoice } from '../../src/runs/model_choice';
import { vectors } from '../vectors';

interface Case {
  readonly name: string;
  readonly events: readonly object[];
  readonly expected: object;
}

test.each(vectors<Case[]>('model_choices'))('chooses the same model as Python: $name', ({ events, expected }) => {
  const [started, ...later] = events.map((event, at) => readEntry(JSON.stringify({ id: 'id', ...event }), at).event!);
  const choice = new ModelChoice(started!.data as DataOf<'fedbus.run.started'>);
  for (const event of later) choice.fold(event);
  const removable = [...choice.removable()].map(([round, visitors]) => [round, [...visitors]] as const);
  const found = {
    round: choice.round,
    held_back: Object.fromEntries(choice.held_back),
    removable: Object.fromEntries(removable),
  };
  expect(found).toEqual({ ...found, ...expected });
});
