import { expect, test } from 'vitest';
import { metricBy, reportedCriteria, scoreText } from '../../src/dashboard/metric';
import { statusText } from '../../src/dashboard/run/progress_text';
import { situationOf } from '../../src/dashboard/run/situation';
import { stateOf } from '../../src/dashboard/user_states';
import { bestRound } from '../../src/runs/best';
import { awaitedUsers, problemOf, userCurves } from '../../src/runs/real_users';
import { rejectedTasks } from '../../src/runs/round_view';
import { currentRound, newRunView } from '../../src/runs/run_view';
import { doubtsOfUsers } from '../../src/runs/site_joins';
import { foldStored } from './views';

const REF = { size: 4, sha256: 'a'.repeat(64) };
const SITES = ['bern', 'lyon'];

function started(sites = SITES) {
  const view = newRunView('study');
  const add = (type: string, data: object) => {
    const event = { type: `fedbus.${type}`, data: { run: 'study', ...data } };
    expect(foldStored(view, { sequence: view.sequence + 1, time: '2026-01-01T00:00:00Z', event })).toBe(true);
  };
  add('run.started', {
    config: { rounds: 5, kind: 'code', training: {}, sites },
    users: 2,
    dataset: REF,
    artifacts: REF,
    base_model: REF,
  });
  return { view, add, bern: view.real_users.get('bern')! };
}

test('a site is awaited until it answers or is excused, which is no rejection', () => {
  const { view, add } = started();
  expect(view.status).toBe('waiting');
  add('user.evaluated', { round: 0, user: 'lyon', problem: 'kept' });
  expect(awaitedUsers(view, 'scores')).toEqual(['bern']);
  add('round.planned', { round: 1, users: 2, quorum: 1, learning_rate: 0.1, base_model: REF, spec: REF });
  for (const user of SITES) add('task.assigned', { round: 1, user, shard: null });
  const round = currentRound(view)!;
  expect(statusText(view, round)).toBe('round 1 waits for bern, lyon');
  add('update.rejected', {
    round: 1,
    user: 'bern',
    client: 'bern',
    attempt: 'excused',
    code: 'refused',
    reason: 'away',
  });
  expect(awaitedUsers(view, 'update')).toEqual(['lyon']);
  expect([stateOf(round.tasks.get('bern')!), rejectedTasks(round), round.rejections]).toEqual(['excused', [], 0]);
  add('run.finished', { status: 'cancelled' });
  expect(awaitedUsers(view, 'update')).toEqual([]);
});

test('a wait for approval is normal, and a refusal is named', () => {
  const { view, add } = started();
  add('round.started', { round: 1 });
  add('round.planned', { round: 1, users: 2, quorum: 2, learning_rate: 0.1, base_model: REF, spec: REF });
  for (const user of SITES) add('user.joined', { user, problem: 'undecided' });
  const situation = () => situationOf(view, { now: 0, devices: null, sites: new Map(), obstacles: [] });
  const command = 'fedbus site approve study';
  expect(situation()).toMatchObject({ tone: 'working', title: 'Waiting for approval at bern, lyon', command });
  add('user.joined', { user: 'lyon', problem: 'declined' });
  const text = 'Check the sites: lyon has refused the study. To approve the study at bern:';
  expect(situation()).toMatchObject({ tone: 'waiting', text, command });
});

test('the latest answer of a site counts', () => {
  const { add, bern } = started();
  const answers = [{ problem: 'missing_column', column: 'age' }, { problem: 'of_a_later_version' }, { examples: 9 }];
  const texts = answers.map((answer) => {
    add('user.joined', { user: 'bern', ...answer });
    return problemOf(bern.joined);
  });
  expect(texts).toEqual(['it lacks or withholds a column (“age”)', 'of_a_later_version', '']);
});

test('only rounds with the sites of the newest one compete', () => {
  const { view, add } = started();
  const best = (
    [
      [0.1, ['lyon']],
      [0.5, SITES],
      [0.6, SITES],
      [0.2, ['lyon']],
    ] as const
  ).map(([loss, users], round) => {
    add('model.evaluated', { round, images: 60, users, best_by: 'loss', base: { loss: 0.1 }, updated: { loss } });
    return bestRound(view)?.round;
  });
  expect([best, reportedCriteria(view)]).toEqual([[0, 1, 1, 0], ['loss']]);
});

test('a named mean is shown, but not judged', () => {
  const { view, add } = started();
  const score = { accuracy: null, loss: null, metrics: { reward: -2 } };
  add('model.evaluated', { round: 0, images: 60, users: SITES, base: score, updated: score });
  const metric = metricBy(reportedCriteria(view)[0], view.kind);
  expect([metric.name, metric.spread, bestRound(view)]).toEqual(['reward', null, null]);
  expect(scoreText(view.base!)).toBe('reward -2.000');
});

test('without real users, a loss of null was not finite', () => {
  const { view, add } = started([]);
  const score = { accuracy: 0.5, loss: null };
  add('model.evaluated', { round: 0, images: 60, base: score, updated: score });
  expect(view.base!.loss).toBe(10_000);
});

test('a site is compared with its best round alone so far', () => {
  const { view, add, bern } = started();
  for (const [at, value] of [0.2, 0.8, 0.5].entries()) {
    const alone = { accuracy: value, loss: value, metrics: { dice: value } };
    add('user.evaluated', { round: at + 1, user: 'bern', score: alone, alone });
  }
  const best = (criterion: string, until?: number) => userCurves(view, bern, criterion, until).bestAlone![0];
  expect([best('accuracy'), best('accuracy', 1), best('loss'), best('metrics:dice')]).toEqual([2, 1, 1, 3]);
});

test.each([
  ['loss', [{ loss: 0.3 }, { loss: 0.1 }, { metrics: { loss: -0.3 } }, { metrics: { loss: -0.1 } }]],
  ['max:accuracy', [{ accuracy: 0.5 }, ...[60, 85, 70].map((accuracy) => ({ metrics: { accuracy } }))]],
  ['min:rmse', [9, 4, 1, 2].map((rmse) => ({ metrics: { rmse } }))],
  ['max:eval_acc', [0.1, 0.5, 0.9, 0.8].map((accuracy) => ({ accuracy }))],
])('%s chooses the best round among what own code returns', (best_by, scores) => {
  const { view, add } = started();
  scores.forEach((updated, round) => {
    add('model.evaluated', { round, images: 60, base: scores[0], updated, users: SITES, best_by });
  });
  expect(bestRound(view)?.round).toBe(2);
});

test('a site of a fit has more rows after it approves its small cells, and that is no change', () => {
  const { view, add } = started();
  add('user.joined', { user: 'lyon', examples: 795, fit: { min_count: 10 } });
  add('user.joined', { user: 'lyon', attempt: 2, examples: 800, fit: { min_count: 1 } });
  expect(doubtsOfUsers(view.real_users.values())).toEqual([]);
});

test('the doubts of a site outlast its next answer, and another number of examples is a change', () => {
  const { view, add } = started();
  add('user.joined', { user: 'lyon', examples: 800, doubts: ['persons'] });
  add('user.joined', { user: 'lyon', attempt: 2, examples: 799 });
  add('user.joined', { user: 'bern', examples: 50 });
  expect(doubtsOfUsers(view.real_users.values())).toEqual([
    expect.stringMatching(/^lyon: its data have changed/),
    expect.stringMatching(/^lyon: the same persons/),
  ]);
});
