/**
 * The entry point of all workers in the package fedbus-client. A worker named `model` predicts and trains locally for
 * the page's `Model`. Any other worker belongs to a client of a federated run, and `serve` makes it a trainer or timer.
 */
import { byPreference } from '../../training/choice';
import type { EngineMaker } from '../../training/engine';
import { Interrupted, yieldToEvents } from '../../training/interruption';
import { serve } from '../../training/serve';
import { LOADED } from '../../training/start_worker';
import type { TrainerCommand } from '../../training/trainer';
import { watchPolicy } from '../content_policy';
import { LocalModel } from './local_model';
import type { Call, Reply, ToWorker } from './messages';
import { checkOptionNames } from './options';
import { problemOf } from './problems';

// Bundle all engines but `ort-training`, which would add 3 MB although only models built by early versions need it.
const engines = byPreference(
  import.meta.glob<EngineMaker>(['../../training/engines/*.ts', '!**/ort_training.ts'], {
    eager: true,
    import: 'ENGINE',
  }),
);
const reply = (message: Reply): void => self.postMessage(message);

/** Answer the calls of the page's `Model`, which sends one at a time. messages.ts describes them. */
function serveModel(): void {
  const model = new LocalModel(engines, {
    watch: (urls) => watchPolicy(self, urls, (message) => reply({ type: 'blocked', message })),
    describe: (about) => reply({ type: 'about', about }),
  });
  let isInterrupted = false;
  const call: Call = {
    emit: (name, value) => reply({ type: 'event', name, value }),
    async proceed() {
      await yieldToEvents();
      if (isInterrupted) throw new Interrupted();
    },
  };
  self.onmessage = async ({ data }: MessageEvent<ToWorker>) => {
    // A new call also clears the interruption of the one before it.
    isInterrupted = data.type === 'interrupt';
    if (data.type === 'interrupt') return;
    try {
      checkOptionNames(data.method, data.options);
      reply({ type: 'result', value: await model[data.method as keyof LocalModel](data.request as never, call) });
    } catch (error) {
      reply({ type: 'error', ...problemOf(error) });
    }
  };
}

if (self.name === 'model') {
  serveModel();
  self.postMessage(LOADED);
} else {
  // The page gets no event if its Content-Security-Policy blocks something inside a worker. So the worker watches the
  // URLs of the gateway's objects and of the package's files (`renamed`), and reports a violation itself.
  // These URLs arrive in `settings`, a trainer's first command. The event `unable` says that it cannot train.
  self.addEventListener('message', ({ data }: MessageEvent<TrainerCommand>) => {
    if (data.type !== 'settings') return;
    const urls = [data.settings.objectsFolder, ...Object.values(data.settings.renamed ?? {})];
    watchPolicy(self, urls, (message) => self.postMessage({ type: 'unable', reason: `content_policy: ${message}` }));
  });
  serve(engines);
}
