// @vitest-environment happy-dom
/** The messages that `Model` sends to a fake worker, and its handling of the responses. */
import { describe, expect, test, vi } from 'vitest';
import { Model } from '../../src/package/client';
import { after, pass, site, useWebsite } from './website';

useWebsite();

describe('a model', () => {
  const load = (options = {}): Promise<Model> => after(Model.load('/models/toy', options));
  const worker = () => site.workers.at(-1)!;
  const methods = (): string[] => worker().posted.map((sent) => (sent.type === 'call' ? sent.method : sent.type));

  test('sends each option, and the examples as they were at the call', async () => {
    const model = await load({ classes: ['a', 'b'], device: 'wasm' });
    const [vector, row] = [[1, 2], { age: 3 }];
    const options = { epochs: 2, batchSize: 3, learningRate: 0.5, shuffle: false, seed: 7 };
    const fitting = model.fit([vector], ['a'], { ...options, validation: [[row], ['b']] });
    vector[0] = row.age = 0;
    await fitting;
    const training = { examples: [[1, 2]], labels: ['a'] };
    expect(worker().got('fit')).toEqual([
      { ...options, training, validation: { examples: [{ age: 3 }], labels: ['b'] } },
    ]);
    expect(worker().got('load')).toMatchObject([
      { classes: ['a', 'b'], settings: { engine: 'ort-wasm', threads: [1] } },
    ]);
    await expect(model.predict('a text' as never)).rejects.toMatchObject({ code: 'examples' });
    await expect(model.update()).rejects.toMatchObject({ code: 'options' });
  });

  test('runs one call at a time, and drops a waiting one that is cancelled', async () => {
    const model = await load();
    site.held = ['fit'];
    const fitting = model.fit(['a'], [0]);
    await expect(model.predict(['a'], { signal: AbortSignal.abort('no') })).rejects.toBe('no');
    const saving = model.save();
    await pass();
    expect(methods()).toEqual(['load', 'fit']);
    worker().reply({ type: 'error', code: 'diverged', message: 'it diverged', hint: 'Go slowly.' });
    await expect(fitting).rejects.toMatchObject({ code: 'diverged', message: 'It diverged.', hint: 'Go slowly.' });
    await saving;
    expect(methods()).toEqual(['load', 'fit', 'save']);
  });

  test('is interrupted by a callback that throws, and rejects only once the worker has stopped', async () => {
    const model = await load();
    site.held = ['fit'];
    const [mistake, onEnd] = [new Error('mistake'), vi.fn()];
    const onStep = vi.fn().mockThrow(mistake);
    model.fit(['a'], [0], { onStep }).catch(onEnd);
    await pass();
    for (const value of [1, 2]) worker().reply({ type: 'event', name: 'onStep', value });
    await pass();
    expect([onStep.mock.calls, onEnd.mock.calls, methods()]).toEqual([[[1]], [], ['load', 'fit', 'interrupt']]);
    worker().reply({ type: 'result', value: [] });
    await pass();
    expect(onEnd.mock.calls).toEqual([[mistake]]);
  });

  test('ends its worker if the loading is cancelled', async () => {
    site.held = ['load'];
    const cancel = new AbortController();
    const loading = Model.load('/models/toy', { signal: cancel.signal });
    await pass();
    cancel.abort('enough');
    await expect(loading).rejects.toBe('enough');
    expect(site.living('model')).toEqual([]);
  });

  const violation = (changes: object): void => {
    const facts = {
      disposition: 'enforce',
      effectiveDirective: 'connect-src',
      blockedURI: location.origin,
      ...changes,
    };
    document.dispatchEvent(Object.assign(new Event('securitypolicyviolation'), facts));
  };

  test.each<[string, (model: Model) => unknown]>([
    ['closed', (model) => model.close()],
    ['closed', () => worker().onerror!({ message: 'out of memory' })],
    ['content_policy', () => violation({})],
  ])('rejects the running and all later calls with %s', async (code, end) => {
    const model = await load();
    site.held = ['save'];
    const saving = model.save().catch((error: unknown) => error);
    end(model);
    await pass(50);
    expect([await saving, worker().isTerminated]).toMatchObject([{ code }, true]);
    await expect(model.export()).rejects.toMatchObject({ code });
  });

  test('ignores violations that do not block it', async () => {
    const model = await load();
    violation({ disposition: 'report' });
    violation({ effectiveDirective: 'img-src' });
    violation({ blockedURI: `${location.origin}/adverts.js` });
    violation({ blockedURI: 'wasm-eval' });
    expect(worker().isTerminated).toBe(false);
    model.close();
  });
});
