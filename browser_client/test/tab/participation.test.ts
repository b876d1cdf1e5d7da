// @vitest-environment happy-dom
/** How the dashboard's training client follows the person's demands. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { NO_DEMANDS, type Policy } from '../../src/privacy/policy';
import { Participation } from '../../src/tab/participation';
import { GATEWAY, pass, site, useWebsite } from '../package/website';
import { termsOf } from '../privacy/helpers';

useWebsite();

test('the trainer gets each change of the demands, and the keys of a run’s helpers are remembered', async () => {
  const demands = { policy: NO_DEMANDS, subscribe: vi.fn(), remember: vi.fn() };
  const settings = { gateway: GATEWAY, token: '', client: 'tab', threads: [1], engine: '' };
  const tab = new Participation(settings as never, ['gpu'], demands as never, () => undefined);
  onTestFinished(() => {
    sessionStorage.clear();
    delete document.body.dataset.state;
  });
  demands.policy = { ...NO_DEMANDS, minUsers: 20 };
  demands.subscribe.mock.lastCall![0]();
  expect(site.trainer.got<{ policy: Policy }>('policy').map(({ policy }) => policy.minUsers)).toEqual([0, 20]);
  expect(site.trainer.got('settings')).toMatchObject([{ settings: { crashed: ['gpu'] } }]);
  tab.start();
  await pass();
  await site.welcome();
  const terms = termsOf();
  site.trainer.reply({ type: 'started', lease: await site.assign(), terms } as never);
  expect([demands.remember.mock.calls, document.body.dataset.state]).toEqual([[[terms]], 'training']);
  tab.end();
});
