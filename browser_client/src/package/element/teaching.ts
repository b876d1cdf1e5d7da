/** The view in which a visitor gives examples of each class, trains a model on them, tests it and saves it. */
import { type About, type Device, type Example, type FedbusError, Model, type Prediction } from '../client';
import { CORRECTING, ERRORS, FORMS, FRONT, TEACHING } from '../words/english';
import { button, fill, h, photoChooser, say } from './dom';
import type { Host } from './host';
import { Camera, classCard, type ClassCard, group, parseLine, thumbnail, unreadable } from './inputs';
import { asProblem, problemView, VisitorMistake } from './problems';
import type { ModelState } from './state';
import { answerOf, bar } from './verdict';
import { wordingFor } from './word_hints';

/** With more classes than these, a model needs the attribute `classes` to learn. It can still be tested. */
const MAX_OWN_CLASSES = 10;
const BATCH_SIZE = 8;
/** By default, training has about this many steps, because few examples need more epochs than many. */
const STEPS = 200;
const MIN_EPOCHS = 10;
/** Milliseconds between two tests of the camera's picture. */
const LIVE_MS = 200;

type Outline = Pick<About, 'input' | 'classes'>;

/** Return what the model takes without loading an engine. Null if only `Model.load` can tell, as for a ZIP file. */
async function outlineOf(address: string, signal: AbortSignal): Promise<Outline | null> {
  try {
    const url = new URL(address, document.baseURI);
    if (/\.zip$/i.test(url.pathname)) return null;
    url.pathname = url.pathname.replace(/(\/manifest\.json|\/*)$/, '/manifest.json');
    const { model, base } = await (await fetch(url, { signal })).json();
    const input = 'values' in model ? 'vectors' : 'tokens' in model ? 'texts' : 'images';
    return { input, classes: model.quantity ? [] : (base?.used_classes ?? model.classes) };
  } catch {
    // `Model.load` says what is wrong.
    return null;
  }
}

export function teaching(host: Host<ModelState>): void {
  const { box, attribute, report, signal } = host;
  const wording = wordingFor(host, { ...FRONT, ...CORRECTING, ...FORMS, ...ERRORS, ...TEACHING });
  const { text } = wording;
  const address = attribute('model') ?? '';
  const named = attribute('classes')
    ?.split(/\s*,\s*/)
    .filter(Boolean);
  let state: ModelState = { phase: 'idle', examples: {}, share: 0, loss: null, predictions: [], error: null };
  let cards: ClassCard[] | null = null;
  let loading: Promise<{ model: Model; initial: Blob }> | null = null;
  let training: AbortController | null = null;
  /** The visitor's examples have changed since the training began. */
  let isStale = false;
  /** Returns the example of the latest test, which is repeated after each training. */
  let tested: ((about: About) => Example) | null = null;

  const fail = (reason: unknown): void => {
    const error = asProblem(reason);
    // The worker has crashed, so the next attempt needs a new one.
    if (error.code === 'closed') loading = null;
    set({ error });
    // On a phone, the message may be far from the button that the visitor has pressed.
    problem.scrollIntoView({ block: 'nearest' });
  };
  const camera = new Camera(wording, signal, fail);
  const status = h('p', 'status', { role: 'status' });
  const progress = h('progress', 'progress', { ariaLabel: text('progress') });
  const figures = h('small', 'figures');
  const proceed = (): unknown =>
    training ? (training.abort(), set({})) : (cards?.length ? train() : load()).catch(fail);
  const main = button('', proceed, 'primary');
  const saver = button(text('save'), () => save().catch(fail));
  const bars = h('div', 'predictions');
  const [problem, showProblem] = problemView(host);
  const title = h('strong', 'title', {}, text('title'));
  box.append(title, h('div', 'buttons', {}, main, saver), status, progress, figures, problem);

  function set(changes: Partial<ModelState>): void {
    const examples = Object.fromEntries((cards ?? []).map((card) => [card.name, card.count()]));
    state = Object.freeze({ ...state, ...changes, examples });
    const { phase, share, loss, error } = state;
    for (const { node, name } of cards ?? [])
      (node.firstChild as HTMLElement).dataset.count = wording.number(examples[name]!);

    const result = isStale ? text('changed') : text('trained');
    const sentences: Record<string, string> = { loading: text('loading'), training: text('training'), trained: result };
    say(status, training?.signal.aborted ? text('cancelling') : sentences[phase]);
    say(main, training ? text('cancel') : cards?.length ? text('train') : cards ? '' : text('load'));
    say(figures, loss === null ? '' : text('loss', { value: wording.number(loss, { minimumFractionDigits: 3 }) }));
    progress.hidden = phase !== 'loading' && phase !== 'training';
    // The download of the engine, and the work before the first step, report no progress.
    fill(progress, share % 1 || null);
    saver.hidden = phase !== 'trained';
    showProblem(error);
    report(state);
  }

  function load(): Promise<{ model: Model; initial: Blob }> {
    const open = async (): Promise<{ model: Model; initial: Blob }> => {
      set({ phase: 'loading', share: 0, error: null });
      const model = await Model.load(address, {
        ...(named && { classes: named }),
        device: (attribute('device') ?? 'auto') as Device,
        signal,
        onProgress: ({ loaded, total }) => set({ share: loaded / total || 0 }),
      });
      signal.addEventListener('abort', () => model.close());
      const initial = await model.save();
      const { input, classes, shape } = model.about;
      // The classes of a model that estimates a quantity are its levels, and only a prediction shows that.
      const sample = input === 'vectors' ? await model.predict([new Float32Array(shape[0]!)]) : [];
      build({ input, classes: sample[0]?.[0]?.value === undefined ? classes : [] });
      set({ phase: 'ready' });
      return { model, initial };
    };
    return (loading ??= open().catch((error: unknown) => {
      loading = null;
      set({ phase: 'failed' });
      throw error;
    }));
  }

  function onExamples(error?: FedbusError | null): void {
    isStale = true;
    if (state.phase === 'idle') load().catch(fail);
    set(error === undefined || state.phase === 'failed' ? {} : { error });
  }

  async function train(): Promise<void> {
    const lacking = cards!.filter((card) => card.count() > 0).length < 2;
    if (lacking) throw new VisitorMistake('examples', text('errorClasses'));
    camera.close();
    const cancelled = (training = new AbortController()).signal;
    set({ error: null });
    try {
      const { model, initial } = await load();
      const examples = cards!.map((card) => card.examples(model.about));
      const labels = examples.flatMap((ofClass, at) => ofClass.map(() => at));
      cancelled.throwIfAborted();
      isStale = false;
      set({ phase: 'training', share: 0, loss: null, predictions: [] });
      bars.replaceChildren();
      // Otherwise the model would remember examples that the visitor has removed.
      await model.restore(initial);
      const epochs = Math.max(MIN_EPOCHS, Math.round(STEPS / Math.ceil(labels.length / BATCH_SIZE)));
      const rate = attribute('learning-rate');
      await model.fit(examples.flat(), labels, {
        epochs: Number(attribute('epochs') ?? epochs),
        ...(rate && { learningRate: Number(rate) }),
        batchSize: BATCH_SIZE,
        signal: cancelled,
        onStep: ({ step, steps }) => set({ share: step / steps }),
        onEpoch: ({ loss }) => set({ loss }),
      });
    } catch (error) {
      if (!cancelled.aborted) {
        if (state.phase === 'training') set({ phase: 'ready', loss: null });
        throw error;
      }
    } finally {
      training = null;
      // After a cancellation, the model keeps what it has learned.
      set(state.phase === 'training' ? { phase: state.share > 0 ? 'trained' : 'ready' } : {});
    }
    if (tested && state.phase === 'trained') await test(tested);
  }

  async function test(example: (about: About) => Example): Promise<void> {
    const { model } = await load();
    const [predictions = []] = await model.predict([example(model.about)]);
    // Bars that keep their places are easier to follow.
    const place = ({ label }: Prediction): number => cards!.findIndex(({ name }) => name === label);
    const rowOf = (one: Prediction): Node =>
      one.value === undefined
        ? bar(one, one === predictions[0], wording)
        : h('strong', 'value', {}, text('estimate', { value: answerOf(one, wording) }));
    const rows = [...predictions].sort((a, b) => place(a) - place(b)).map(rowOf);
    const isNew = named && state.phase !== 'trained';
    bars.replaceChildren(...rows, isNew ? h('small', '', {}, text('untrained')) : '');
    set({ predictions });
  }

  async function save(): Promise<void> {
    const href = URL.createObjectURL(await (await load()).model.export());
    h('a', '', { href, download: 'model.zip' }).click();
    // The browser may first ask the visitor where to put the file.
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }

  function testCard(input: About['input']): HTMLElement {
    const node = group(text('test'), 'test');
    const testOnce = (example: (about: About) => Example): void => {
      node.ariaLive = 'polite';
      set({ error: null });
      test((tested = example)).catch(fail);
    };
    if (input !== 'images') {
      const placeholder = input === 'texts' ? text('yourText') : text('numbers');
      const field = h('input', 'field', { placeholder, ariaLabel: text('testExample'), required: true });
      const onsubmit = (): boolean => {
        const line = field.value;
        testOnce((about) => parseLine(line, about, 'the example'));
        return false;
      };
      node.append(h('form', 'buttons', { onsubmit }, field, h('button', 'button', {}, text('test'))), bars);
      return node;
    }
    const preview = h('div', 'preview');
    const testFile = async ([file]: File[]): Promise<void> => {
      if (!file) return;
      const canvas = await thumbnail(file);
      if (!canvas) return fail(unreadable([file], wording));
      camera.close();
      preview.replaceChildren(canvas);
      testOnce(() => file);
    };
    const testLive = async (closed: AbortSignal): Promise<void> => {
      // Screen readers must not read five results a second.
      tested = node.ariaLive = null;
      while (!closed.aborted) {
        await test(() => camera.video).catch((error) => closed.aborted || (camera.close(), fail(error)));
        await new Promise((resolve) => setTimeout(resolve, LIVE_MS));
      }
    };
    const buttons = h(
      'div',
      'buttons',
      {},
      photoChooser(node, text('choosePhoto'), false, testFile),
      camera.button(preview, testLive),
    );
    node.append(buttons, h('div', 'result', {}, preview, bars));
    return node;
  }

  function build({ input, classes }: Outline): void {
    if (cards) return;
    const names = named ?? (classes.length > MAX_OWN_CLASSES ? [] : classes);
    cards = names.map((name) => classCard(name, input, camera, wording, onExamples));
    const invitation = h('p', 'text', {}, text('question'));
    if (names.length === 0) say(title, text('testTitle'));
    else title.after(invitation, h('div', 'classes', {}, ...cards.map(({ node }) => node)));
    box.append(testCard(input));
  }

  box.hidden = true;
  void outlineOf(address, signal).then((outline) => {
    if (outline && named?.length !== 1) build(outline);
    box.hidden = false;
    set({});
    // Show a mistake in the attributes at once. `Model.load` finds it before it downloads an engine.
    if (named?.length === 1 || (!outline && !/\.zip($|[?#])/i.test(address))) load().catch(fail);
  });
}
