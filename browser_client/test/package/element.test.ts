// @vitest-environment happy-dom
/** What the views of `<fedbus-client>` show, tell their page, store and send. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import type { About } from '../../src/package/api';
import type { ChoiceDetail, FedbusClientElement, PredictionDetail } from '../../src/package/element';
import * as ENGLISH from '../../src/package/words/english';
import type { FitRequest } from '../../src/package/worker/fit_schedule';
import { CLASSES, GATEWAY, holdStoredRuns, idOf, pass, signed, site, TOKEN, useWebsite } from './website';

useWebsite();

// Test files share their window, and a definition cannot be undone. Another name leaves the dashboard's element inert.
const TAG = 'tested-client';
const define = vi.spyOn(customElements, 'define').mockReturnValue();
await import('../../src/package/element');
const [, definition] = define.mock.lastCall!;
define.mockRestore();
customElements.define(TAG, definition);

let element: FedbusClientElement;
let predictions: PredictionDetail[];
let choices: ChoiceDetail[];

beforeEach(() => {
  vi.stubGlobal('WORD_KEYS', Object.values(ENGLISH).flatMap(Object.keys).join(' '));
  // Happy-dom lacks `Option` and `part`. Here each part is also a class.
  Object.defineProperty(HTMLElement.prototype, 'part', {
    configurable: true,
    get(this: HTMLElement) {
      return this.classList;
    },
    set(this: HTMLElement, names: string) {
      this.className = names;
      this.setAttribute('part', names);
    },
  });
  vi.stubGlobal('Option', function (textContent: string, value: string) {
    return Object.assign(document.createElement('option'), { textContent, value });
  });
});
afterEach(() => void Reflect.deleteProperty(HTMLElement.prototype, 'part'));

async function embed(attributes: Record<string, string> = {}): Promise<void> {
  element = document.createElement(TAG) as FedbusClientElement;
  for (const [name, value] of Object.entries({ gateway: GATEWAY, token: TOKEN, ...attributes })) {
    element.setAttribute(name, value);
  }
  predictions = [];
  choices = [];
  element.addEventListener('fedbus-prediction', ({ detail }) => predictions.push(detail));
  element.addEventListener('fedbus-choice', ({ detail }) => choices.push(detail));
  document.body.replaceChildren(element);
  await pass();
}

/** Return the matches that a visitor can see. */
function visible<T extends HTMLElement = HTMLInputElement>(selector: string): T[] {
  return [...element.shadowRoot!.querySelectorAll<T>(selector)].filter((node) => !node.closest('[hidden]'));
}

const texts = (selector: string): string[] => visible(selector).map(({ textContent }) => textContent.trim());

async function click(text: string, selector = 'button'): Promise<void> {
  const target = visible(selector).find(({ textContent }) => textContent.startsWith(text));
  if (target === undefined) throw new Error(`No "${text}" among ${texts(selector).join(' | ')}`);
  target.click();
  await pass();
}

async function type(field: HTMLElement, value: string): Promise<void> {
  Object.assign(field, { value }).dispatchEvent(new Event('input'));
  await pass();
}

describe('the element', () => {
  beforeEach(() => site.openForVisitors());

  test('keeps its view when it is moved, and starts anew with other settings', async () => {
    await embed({ loading: 'eager' });
    document.body.prepend(element);
    element.setAttribute('owner', 'Shop');
    await pass();
    expect(site.workers.map(({ isTerminated }) => isTerminated)).toEqual([false]);
    element.setAttribute('device', 'wasm');
    await pass();
    expect(site.workers.map(({ isTerminated }) => isTerminated)).toEqual([true, false]);
    element.remove();
    await pass();
    expect([site.living('model'), element.state, visible('*')]).toEqual([[], null, []]);
  });

  test('takes words from its child, its attribute and its property, in rising precedence', async () => {
    await embed({ lang: 'de', words: '{"question": "B", "ask": "B", "download": 5, "unknown": "B"}' });
    const child = Object.assign(document.createElement('script'), { type: 'application/json' });
    element.append(Object.assign(child, { textContent: '{"title": "A", "question": "A", "ask": "A"}' }));
    element.words = { ask: 'C' };
    await pass();
    expect(texts('.title, .question, .ask').map((text) => text.replace(/\s/g, ' '))).toEqual([
      'A',
      'B',
      'C 12 MB download',
    ]);
    expect(visible('.box')[0]!.lang).toBe('de');
  });

  test('waits out an outage, with pauses that double up to 15 seconds', async () => {
    site.isDown = true;
    await embed();
    expect([element.state!.phase, visible('slot').length, visible('textarea')]).toEqual(['failed', 1, []]);
    await pass((1 + 2 + 4 + 8 + 15) * 1_000);
    expect(site.requests).toEqual(Array(6).fill({ path: 'client.json', token: null }));
    site.isDown = false;
    await pass(15_000);
    expect([element.state!.phase, visible('slot'), visible('textarea').length]).toEqual(['idle', [], 1]);
  });

  test('sends no token to a gateway that refuses the page', async () => {
    site.info.origin_allowed = false;
    await embed();
    expect(element.state!.error).toMatchObject({ code: 'origin_refused' });
    expect(site.requests.filter(({ token }) => token !== null)).toEqual([]);
    expect(texts('.error')).toEqual([ENGLISH.ERRORS.errorSetup]);
  });
});

describe('a run with visitors', () => {
  beforeEach(() => site.openForVisitors());

  async function ask(text: string): Promise<void> {
    await type(visible('textarea')[0]!, text);
    await click('Ask the model');
  }

  async function share(...examples: string[]): Promise<void> {
    for (const text of examples) {
      await ask(text);
      await click('Right');
      if (visible('.agree').length > 0) await click('Agree');
    }
  }

  const kept = (): string[] => texts('.example .quote, .example strong');

  test('downloads nothing before its first use, and takes no blank text for one', async () => {
    await embed();
    await ask('  ');
    expect([site.workers, site.requests.length, texts('.size')]).toEqual([[], 3, ['12 MB download']]);
    await ask(' a text ');
    expect(site.workers[0]!.got('predict')).toEqual([{ examples: ['a text'], top: 13 }]);
    expect([texts('.answer'), texts('.prediction'), texts('.size')]).toEqual([
      ['spam'],
      ['spam70%', 'eggs20%', 'ham10%'],
      [],
    ]);
    expect(predictions).toEqual([
      { example: 'a text', label: 'spam', score: 0.7, predictions: site.predictions, isGuess: false },
    ]);
  });

  test('gives the page an answer at once, and the run only after the consent', async () => {
    await embed({ owner: 'Example Shop', policy: '/privacy' });
    await ask('a');
    await click('Wrong');
    expect(texts('.choices button')).toEqual(['eggs', 'ham']);
    await click('ham');
    expect(choices).toEqual([{ example: 'a', label: 'ham', predicted: site.predictions[0] }]);
    expect([site.stored.size, site.sockets]).toEqual([0, []]);
    expect(texts('.consent')[0]).toContain('Example Shop');
    expect(visible<HTMLAnchorElement>('.policy')[0]!.pathname).toBe('/privacy');
    await click('Agree');
    await site.serveTask();
    expect([site.own!.labels, kept(), visible('.example.arrived').length]).toEqual([[0], ['a', 'ham'], 1]);
    expect(texts('.pseudonym')[0]).toContain('visitor-7');
  });

  test('links to no policy that is not a web page', async () => {
    await embed({ policy: 'mailto:owner@shop.invalid' });
    await ask('a');
    await click('Right');
    expect([visible('.agree').length, visible('.policy')]).toEqual([1, []]);
  });

  test('asks no more after a refusal, until the visitor wants to share', async () => {
    await embed();
    await ask('a');
    await click('Right');
    await click('No, thanks');
    await ask('bb');
    await click('Right');
    expect([choices.length, visible('.agree'), site.stored.size]).toEqual([2, [], 0]);
    await click('Share');
    await click('Agree');
    expect(kept()).toEqual(['bb', 'spam']);
  });

  test('takes another example as no consent to the one before', async () => {
    await embed();
    await ask('a');
    await click('Right');
    await ask('bb');
    expect([visible('.agree'), site.stored.size]).toEqual([[], 0]);
    await share('ccc');
    expect(kept()).toEqual(['ccc', 'spam']);
  });

  test('says that answers have arrived only while no newer one is open', async () => {
    await embed();
    await share('a');
    await site.serveTask();
    expect(visible('.status.done')).toHaveLength(1);
    await ask('bb');
    expect(visible('.status')).toEqual([]);
    site.held = ['convertEach'];
    await click('Right');
    expect(texts('.status')).toEqual([ENGLISH.STATUS.sending]);
  });

  test('offers no sharing after the run’s end', async () => {
    site.finish();
    await embed();
    await ask('a');
    await click('Right');
    expect([choices.length, texts('.step button'), visible('.agree')]).toEqual([1, ['Change'], []]);
  });

  test.each([
    [false, ['spam']],
    [true, ['ham', 'Before, it said spam.']],
  ])('shows a new model’s prediction only for a shared answer (%s)', async (isShared, verdict) => {
    await embed();
    await (isShared ? share('a') : ask('a'));
    site.model.round = 1;
    site.predictions = [{ label: 'ham', score: 0.9 }];
    await pass(2_000);
    expect([texts('.answer, .answer + small'), texts('.version'), predictions.length]).toEqual([
      verdict,
      ['Version 1'],
      1,
    ]);
  });

  test('changes a reopened answer, instead of keeping it twice', async () => {
    await embed();
    await share('a', 'bb');
    await click('a', 'button.opener');
    await click('Change', '.step button');
    await click('eggs', '.choices button');
    expect([kept(), predictions.length]).toEqual([['a', 'eggs', 'bb', 'spam'], 2]);
    expect(site.workers[0]!.got('convertEach')).toHaveLength(2);
  });

  test('deletes only what the visitor confirms', async () => {
    await embed();
    await share('a', 'bb', 'ccc');
    await click('Delete all');
    expect(texts('.panel p')[0]).toContain('3');
    await click('Back');
    await click('Delete', '.example:nth-child(2) button');
    await click('Yes, delete');
    expect([kept(), visible('.card')]).toEqual([['ccc', 'spam', 'a', 'spam'], []]);
    await click('Delete all');
    await click('Yes, delete');
    expect([visible('.kept'), site.stored.size]).toEqual([[], 1]);
  });

  test('keeps a question that the visitor asks while a deletion ends', async () => {
    await embed();
    await share('a');
    await click('Delete all');
    const release = holdStoredRuns();
    await click('Yes, delete');
    await ask('bb');
    await release();
    expect([kept(), texts('.subject')]).toEqual([[], ['bb']]);
  });

  test('loads at once for a returning visitor, and shows their last answer', async () => {
    await embed();
    await share('a', 'bb');
    site.held = ['load'];
    await embed();
    site.living('model')[0]!.answer('load');
    await pass();
    expect([texts('.subject'), kept().length, site.isConnected, predictions]).toEqual([['bb'], 4, true, []]);
  });

  test('lets a visitor change and delete answers while the gateway is down', async () => {
    await embed();
    await share('a');
    site.isDown = true;
    await embed();
    await click('Change');
    await type(visible('select')[0]!, 'eggs');
    await click('Save');
    expect(kept()).toEqual(['a', 'eggs']);
    await click('Delete all');
    await click('Yes, delete');
    expect([...site.stored.keys()].filter((key) => key.includes(idOf('a')))).toEqual([]);
  });

  test('searches more than 12 classes by their shown names, the earliest and shortest match first', async () => {
    site.about = { ...site.about, classes: [...CLASSES, 'amulet', 'amber', ...'12345678'] };
    await embed({ words: '{"names": {"1": "Cream"}}' });
    await ask('a');
    await click('Wrong');
    await type(visible('[type=search]')[0]!, ' AM ');
    expect(texts('.choices button')).toEqual(['amber', 'amulet', 'ham', 'Cream']);
  });

  test('asks for each column of a table, and for the true number of a regression', async () => {
    const columns = [
      { name: 'age', type: 'number', required: true, choices: [], unit: 'years' },
      { name: 'town', type: 'category', required: false, choices: ['Lyon'], unit: '' },
    ];
    site.about = { ...site.about, input: 'vectors', columns } as About;
    site.predictions = [{ label: '10', score: 1, value: 12.3456 }];
    await embed({ loading: 'eager' });
    expect([texts('option'), visible('.field').map(({ required }) => required)]).toEqual([
      ['–', 'Lyon', 'other'],
      [true, false],
    ]);
    await type(visible('.field')[0]!, '41');
    await click('Ask the model');
    expect([texts('.subject'), texts('.answer'), visible('.prediction')]).toEqual([['41 · –'], ['12.35'], []]);
    site.held = ['convertEach'];
    await type(visible('.step input')[0]!, '7.5');
    await click('Teach the model');
    expect(choices).toMatchObject([{ example: { age: '41', town: '' }, label: 7.5 }]);
  });
});

describe('a run with simulated users', () => {
  test('starts only with the consent, and follows pause and stop', async () => {
    const buttons = [];
    await embed();
    for (const text of ['No, thanks', 'Show the offer', 'Take part', 'Pause', 'Continue', 'Stop', 'Take part again']) {
      await click(text);
      buttons.push([...texts('button'), site.isConnected, visible('.offer').length].join());
    }
    expect(buttons).toEqual([
      'Show the offer again,false,0',
      'Take part,No, thanks,false,1',
      'Pause,Stop,true,0',
      'Continue,Stop,false,0',
      'Pause,Stop,true,0',
      'Take part again,false,0',
      'Pause,Stop,true,0',
    ]);
    element.remove();
    await pass();
    expect([site.isConnected, site.living('trainer')]).toEqual([false, []]);
  });

  test('shows its round and its updates, and can continue while the last task ends', async () => {
    await embed();
    await click('Take part');
    await site.serveTask();
    site.places.round = 5;
    await site.assign();
    expect(texts('.figures')).toEqual(['Training in round 5 · 1 update contributed']);
    await click('Pause');
    expect([element.state!.phase, texts('button')]).toEqual(['training', ['Continue', 'Stop']]);
  });

  test('offers nothing before the helpers have signed', async () => {
    site.line.helpers = { ...signed(site.run), north: null };
    await embed();
    expect([texts('.status'), visible('button, progress')]).toEqual([[ENGLISH.JOINING.notBegun], []]);
  });

  test('gives way to the view for visitors if such a run begins later', async () => {
    site.runs = [];
    await embed();
    site.openForVisitors();
    site.runs = [site.line];
    await pass(1_000);
    expect([visible('textarea').length, visible('.offer')]).toEqual([1, []]);
  });
});

describe('a model of the page', () => {
  const model = () => site.living('model')[0]!;

  async function fill(...lines: string[]): Promise<void> {
    for (const [index, text] of lines.entries()) await type(visible('textarea')[index]!, text);
  }

  test('is downloaded with the first example, and trains only on two classes or more', async () => {
    await embed({ model: '/models/toy' });
    expect([texts('.class .name'), site.workers]).toEqual([CLASSES, []]);
    await fill('a\n\n b \n');
    await click('Train');
    expect(element.state).toMatchObject({
      phase: 'ready',
      examples: { ham: 2, spam: 0, eggs: 0 },
      error: { code: 'examples' },
    });
    expect([site.workers.length, model().got('fit')]).toEqual([1, []]);
  });

  test.each([
    [{}, 9, { epochs: 100 }],
    [{}, 200, { epochs: 10 }],
    [{ epochs: '3', 'learning-rate': '0.5' }, 9, { epochs: 3, learningRate: 0.5 }],
  ])('with %j and %i examples trains from its initial weights with %j', async (attributes, count, options) => {
    await embed({ model: '/models/toy/', ...attributes });
    await fill(' a ', '', 'b\n'.repeat(count - 1));
    await click('Train');
    const training = { examples: ['a', ...Array(count - 1).fill('b')], labels: [0, ...Array(count - 1).fill(2)] };
    expect(model().got<FitRequest>('fit')).toEqual([{ training, batchSize: 8, ...options }]);
    expect(model().posted).toMatchObject(['load', 'save', 'restore', 'fit'].map((method) => ({ method })));
  });

  test.each([
    [0, 'ready', ['Train', 'Test']],
    [1, 'trained', ['Train', 'Save the model', 'Test']],
  ])('that is cancelled after %i steps is %s', async (step, phase, buttons) => {
    site.held = ['fit'];
    await embed({ model: '/models/toy' });
    await fill('a', 'b');
    await click('Train');
    if (step > 0) model().reply({ type: 'event', name: 'onStep', value: { step, steps: 4 } });
    expect(element.state).toMatchObject({ phase: 'training', share: step / 4 });
    await click('Cancel');
    model().reply({ type: 'error', code: 'training', message: 'interrupted', hint: undefined });
    await pass();
    expect([element.state!.phase, element.state!.error, texts('button')]).toEqual([phase, null, buttons]);
  });

  test('shows its bars in the order of the cards, and repeats the test after a training', async () => {
    site.held = ['fit'];
    await embed({ model: '/models/toy', classes: 'eggs , ham,spam,' });
    await type(visible('.test input')[0]!, 'c');
    await click('Test');
    expect([texts('.prediction'), texts('.best')]).toEqual([['eggs20%', 'ham10%', 'spam70%'], ['spam70%']]);
    expect(model().got('load')).toMatchObject([{ classes: ['eggs', 'ham', 'spam'] }]);
    await fill('a', 'b');
    await click('Train');
    expect(visible('.prediction')).toEqual([]);
    model().reply({ type: 'event', name: 'onStep', value: { step: 4, steps: 4 } });
    model().reply({ type: 'result', value: [] });
    await pass();
    expect([predictions.map(({ example }) => example), texts('.status')]).toEqual([
      ['c', 'c'],
      [ENGLISH.TEACHING.trained],
    ]);
    await fill('d');
    expect(texts('.status')).toEqual([ENGLISH.TEACHING.changed]);
  });

  test.each([
    [10, 10],
    [11, 0],
  ])('with %i classes has %i cards', async (count, cards) => {
    site.manifest.model.classes = [...'abcdefghijk'].slice(0, count);
    await embed({ model: '/models/toy' });
    expect([visible('.class').length, visible('.test').length]).toEqual([cards, 1]);
  });

  test.each(['1,2', '1,2,3,4', '1,,3', '1,x,3'])(
    'names the line "%s", which is no vector of 3 numbers',
    async (line) => {
      Object.assign(site.manifest.model, { values: 3 });
      site.about = { ...site.about, input: 'vectors', shape: [3] };
      await embed({ model: '/models/toy' });
      await fill('1, 2,3', `\n${line}`);
      await click('Train');
      expect(element.state!.error!.message).toContain('2 of “spam”');
      expect(model().got('fit')).toEqual([]);
    },
  );
});

describe('a model of the page that takes photos', () => {
  const photo = (name: string): File => new File([name], name);
  const thumbnails = (): string[] => visible('.thumbnail').map(({ title }) => title.replace('Remove ', ''));

  beforeEach(() => {
    Reflect.deleteProperty(site.manifest.model, 'tokens');
    site.about = { ...site.about, input: 'images' };
    vi.stubGlobal('createImageBitmap', async ({ name }: File) => {
      if (name === 'broken') throw new Error('unreadable');
      return { width: 9, height: 9, close: () => undefined };
    });
    vi.spyOn(HTMLCanvasElement.prototype, 'getContext').mockReturnValue({ canvas: {}, drawImage() {} } as never);
  });

  function hidePage(): void {
    vi.spyOn(document, 'hidden', 'get').mockReturnValue(true);
    document.dispatchEvent(new Event('visibilitychange'));
  }

  async function drop(card: number, ...names: string[]): Promise<void> {
    visible('.class')[card]!.ondrop!({ preventDefault() {}, dataTransfer: { files: names.map(photo) } } as never);
    await pass();
  }

  test('trains on the readable photos that are not removed, and an undo restores their places', async () => {
    await embed({ model: '/models/toy' });
    await drop(0, 'a');
    await drop(2, 'b', 'broken', 'c', 'd');
    expect(texts('.error')[0]).toContain('broken');
    for (const _ of ['c', 'b']) visible('.thumbnail')[2]!.click();
    await click('Undo removal');
    await click('Train');
    const { examples, labels } = site.living('model')[0]!.got<FitRequest>('fit')[0]!.training;
    expect([examples.map((file) => (file as File).name), labels]).toEqual([
      ['a', 'd', 'b'],
      [0, 2, 2],
    ]);
    await click('Undo removal');
    expect([thumbnails(), visible('.class .quiet')]).toEqual([['a', 'd', 'c', 'b'], []]);
  });

  test.each<[string, () => unknown]>([
    ['its button', () => click('Camera')],
    ['the camera of another card', () => visible('.camera')[1]!.click()],
    ['the removal of the element', () => element.remove()],
    ['a hidden page', hidePage],
  ])('has its camera turned off by %s, also while the browser asks for permission', async (_, close) => {
    vi.spyOn(HTMLMediaElement.prototype, 'srcObject', 'set').mockReturnValue();
    for (const isAsking of [false, true]) {
      const track = { stop: vi.fn(), getSettings: () => ({}) };
      const permissions: ((stream: object) => void)[] = [];
      vi.stubGlobal('navigator', {
        mediaDevices: { getUserMedia: () => new Promise((allow) => permissions.push(allow)) },
      });
      await embed({ model: '/models/toy' });
      await click('Camera');
      if (isAsking) await close();
      await pass();
      permissions[0]!({ getTracks: () => [track] });
      await pass();
      expect(visible('video')).toHaveLength(isAsking ? 0 : 1);
      if (!isAsking) await close();
      await pass();
      expect(track.stop).toHaveBeenCalledOnce();
    }
  });
});
