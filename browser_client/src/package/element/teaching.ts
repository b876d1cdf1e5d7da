/**
 * The view of `<fedbus-client model="…">`, in which a visitor teaches a model that stays in their browser. They fill a
 * card with examples for each class, train, test and save. The model is downloaded when it is first needed. Every
 * change goes through `set`, which draws the view again and reports the `ModelState` to the page.
 *
 * The phase is `idle` until the first example, test or click needs the model. It then goes through `loading` to `ready`
 * or `failed`. Each `training` ends in `trained`, or in `ready` if it fails or is cancelled before its first step.
 */
import { type About, type Device, type Example, type FedbusError, Model, type Prediction } from '../client';
import { CORRECTING, ERRORS, FORMS, FRONT, TEACHING } from '../words/english';
import { Camera } from './camera';
import { type ClassCard, linesCard, picturesCard } from './class_card';
import { button, fill, group, h, photoChooser, say } from './dom';
import { thumbnail, unreadable } from './example_view';
import type { Host } from './host';
import { fetchOutline, type Outline, outlineOf } from './outline';
import { asProblem, problemView, VisitorMistake } from './problems';
import { parseLine } from './row_form';
import type { ModelState } from './state';
import { predictionText, bar, cutWarning, predictionDetail } from './verdict';
import { wordingFor } from './word_hints';

/** A model with more classes gets no cards and can only be tested, unless the attribute `classes` names some. */
const MAX_OWN_CLASSES = 10;
const BATCH_SIZE = 8;
/** By default, training has about this many steps, because few examples need more epochs than many. */
const STEPS = 200;
const MIN_EPOCHS = 10;
/** Milliseconds between two tests of the camera's picture. */
const LIVE_MS = 200;
/**
 * Milliseconds for which a saved model stays available. The browser may first ask the visitor where to put the file.
 */
const SAVE_MS = 60_000;

interface LoadedModel {
  readonly model: Model;
  /** The weights before any training. */
  readonly initial: Blob;
}

/** Show the view in the `box` of the host element, until the host's `signal` aborts. */
export function teaching(host: Host<ModelState>): void {
  const { box, attribute, report, signal } = host;
  const wording = wordingFor(host, { ...FRONT, ...CORRECTING, ...FORMS, ...ERRORS, ...TEACHING });
  const { text } = wording;
  const address = attribute('model') ?? '';
  // The website can name classes of its own, which replace those of the model. Undefined if it names none.
  const namedClasses = attribute('classes')
    ?.split(/\s*,\s*/)
    .filter(Boolean);
  let state: ModelState = { phase: 'idle', examples: {}, share: 0, loss: null, predictions: [], error: null };
  /** Null until the model's classes are known. Empty if the model can only be tested. */
  let cards: ClassCard[] | null = null;
  let loading: Promise<LoadedModel> | null = null;
  /** Cancels the training, while there is one. */
  let training: AbortController | null = null;
  /** The visitor's examples have changed since the training began. */
  let isStale = false;
  /** Returns the example of the latest test, which is repeated after each training. */
  let lastTestExample: ((about: About) => Example) | null = null;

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
  const main = button('', onMainButton, 'primary');
  const saveButton = button(text('save'), () => save().catch(fail));
  const bars = h('div', 'predictions');
  const [problem, showProblem] = problemView(host);
  const title = h('strong', 'title', {}, text('title'));
  box.append(title, h('div', 'buttons', {}, main, saveButton), status, progress, figures, problem);

  /** Return what the main button does now, which is also the key of its text. Null hides the button. */
  function mainAction(): 'cancel' | 'train' | 'load' | 'retry' | null {
    if (training) return 'cancel';
    if (cards === null) return 'load';
    if (state.phase === 'failed') return 'retry';
    return cards.length > 0 ? 'train' : null;
  }

  function onMainButton(): void {
    const action = mainAction();
    if (action === 'cancel') {
      training!.abort();
      // Redraw, so that the status says "cancelling" until the worker has stopped.
      set({});
    } else if (action === 'train') {
      train().catch(fail);
    } else {
      load().catch(fail);
    }
  }

  /** Apply changes to the state, redraw the view, and report the state to the page. */
  function set(changes: Partial<ModelState>): void {
    const examples = Object.fromEntries((cards ?? []).map((card) => [card.name, card.count()]));
    state = Object.freeze({ ...state, ...changes, examples });
    const { phase, share, loss, error } = state;
    // A card's first child is its heading. The style sheet shows the number of examples there, from `data-count`.
    for (const { node, name } of cards ?? []) {
      (node.firstChild as HTMLElement).dataset.count = wording.number(examples[name]!);
    }

    const result = isStale ? text('changed') : text('trained');
    const sentences: Record<string, string> = { loading: text('loading'), training: text('training'), trained: result };
    say(status, training?.signal.aborted ? text('cancelling') : sentences[phase]);
    const action = mainAction();
    say(main, action ? text(action) : '');
    say(figures, loss === null ? '' : text('loss', { value: wording.number(loss, { minimumFractionDigits: 3 }) }));
    progress.hidden = phase !== 'loading' && phase !== 'training';
    // The download of the engine, and the work before the first step, report no progress.
    const isUnderway = share > 0 && share < 1;
    fill(progress, isUnderway ? share : null);
    saveButton.hidden = phase !== 'trained';
    showProblem(error);
    report(state);
  }

  /** Return the model. It is loaded once, and again after a failure. */
  function load(): Promise<LoadedModel> {
    loading ??= openModel().catch((error: unknown) => {
      loading = null;
      set({ phase: 'failed' });
      throw error;
    });
    return loading;
  }

  async function openModel(): Promise<LoadedModel> {
    set({ phase: 'loading', share: 0, error: null });
    const model = await Model.load(address, {
      ...(namedClasses && { classes: namedClasses }),
      device: (attribute('device') ?? 'auto') as Device,
      signal,
      onProgress: ({ loaded, total }) => set({ share: loaded / total || 0 }),
    });
    signal.addEventListener('abort', () => model.close());
    const initial = await model.save();
    addCards(await outlineOf(model));
    set({ phase: 'ready' });
    return { model, initial };
  }

  /**
   * Handle a change of a card's examples. The first change starts the download. The error of a failed download always
   * stays.
   */
  function onExamples(error?: FedbusError | null): void {
    isStale = true;
    if (state.phase === 'idle') load().catch(fail);
    const keepsError = error === undefined || state.phase === 'failed';
    set(keepsError ? {} : { error });
  }

  /** Train on the cards' examples until that ends or is cancelled, and then repeat the latest test. */
  async function train(): Promise<void> {
    const filledCards = cards!.filter((card) => card.count() > 0);
    if (filledCards.length < 2) throw new VisitorMistake('examples', text('errorClasses'));
    camera.close();
    training = new AbortController();
    const cancelled = training.signal;
    set({ error: null });
    try {
      await fitFromStart(cancelled);
    } catch (error) {
      if (!cancelled.aborted) {
        if (state.phase === 'training') set({ phase: 'ready', loss: null });
        throw error;
      }
    } finally {
      training = null;
      // After a cancellation, the model keeps what it has learned, so it counts as trained after a single step.
      const phase = state.share > 0 ? 'trained' : 'ready';
      // After an error, or a cancellation during the download, the phase is already right. Only redraw then.
      set(state.phase === 'training' ? { phase } : {});
    }
    if (lastTestExample && state.phase === 'trained') await test(lastTestExample);
  }

  /** Train from the initial weights. The position of a card is the index of its class. */
  async function fitFromStart(cancelled: AbortSignal): Promise<void> {
    const { model, initial } = await load();
    const examples = cards!.map((card) => card.examples(model.about));
    const labels = examples.flatMap((ofClass, index) => ofClass.map(() => index));
    cancelled.throwIfAborted();
    isStale = false;
    set({ phase: 'training', share: 0, loss: null, predictions: [] });
    bars.replaceChildren();
    // Otherwise the model would remember examples that the visitor has removed.
    await model.restore(initial);
    const stepsPerEpoch = Math.ceil(labels.length / BATCH_SIZE);
    const epochs = Math.max(MIN_EPOCHS, Math.round(STEPS / stepsPerEpoch));
    const rate = attribute('learning-rate');
    await model.fit(examples.flat(), labels, {
      epochs: Number(attribute('epochs') ?? epochs),
      ...(rate && { learningRate: Number(rate) }),
      batchSize: BATCH_SIZE,
      signal: cancelled,
      onStep: ({ step, steps }) => set({ share: step / steps }),
      onEpoch: ({ loss }) => set({ loss }),
    });
  }

  /**
   * Show the prediction for an example. It comes from a function, because parsing needs `about`, the description of the
   * loaded model's input.
   */
  async function test(example: (about: About) => Example): Promise<void> {
    const { model } = await load();
    const tested = example(model.about);
    const [predictions = []] = await model.predict([tested]);
    // Order the bars like the cards instead of by probability, so that they do not jump between tests.
    const cardIndex = ({ label }: Prediction): number => cards!.findIndex(({ name }) => name === label);
    const rowOf = (prediction: Prediction): Node => {
      // Only the prediction of a regression model has a `value`.
      if (prediction.value === undefined) return bar(prediction, prediction === predictions[0], wording);
      return h('strong', 'value', {}, text('estimate', { value: predictionText(prediction, wording) }));
    };
    const rows = [...predictions].sort((a, b) => cardIndex(a) - cardIndex(b)).map(rowOf);
    // Warn that the model has not yet been trained on the classes that the attribute names.
    const isUntrained = namedClasses && state.phase !== 'trained';
    bars.replaceChildren(...rows, isUntrained ? h('small', '', {}, text('untrained')) : '');
    bars.append(...cutWarning(predictions[0]!, wording));
    set({ predictions });
    host.emit('fedbus-prediction', predictionDetail(tested, predictions, model.about));
  }

  async function save(): Promise<void> {
    const { model } = await load();
    const href = URL.createObjectURL(await model.export());
    h('a', '', { href, download: 'model.zip' }).click();
    setTimeout(() => URL.revokeObjectURL(href), SAVE_MS);
  }

  /** Test one example, have screen readers announce the result, and remember the example for the next training. */
  function testOnce(card: HTMLElement, example: (about: About) => Example): void {
    card.ariaLive = 'polite';
    set({ error: null });
    lastTestExample = example;
    test(example).catch(fail);
  }

  /** Return the card that tests a text or a vector. */
  function lineTestCard(input: About['input']): HTMLElement {
    const node = group(text('test'), 'test');
    const placeholder = input === 'texts' ? text('yourText') : text('numbers');
    const field = h('input', 'field', { placeholder, ariaLabel: text('testExample'), required: true });
    const onsubmit = (): boolean => {
      const line = field.value;
      testOnce(node, (about) => parseLine(line, about, 'the example'));
      // False keeps the browser from submitting the form.
      return false;
    };
    node.append(h('form', 'buttons', { onsubmit }, field, h('button', 'button', {}, text('test'))), bars);
    return node;
  }

  /** Return the card that tests a file, or continuously the camera's picture. */
  function pictureTestCard(): HTMLElement {
    const node = group(text('test'), 'test');
    const preview = h('div', 'preview');
    const testFile = async ([file]: File[]): Promise<void> => {
      if (!file) return;
      const canvas = await thumbnail(file);
      if (!canvas) return fail(unreadable([file], wording));
      camera.close();
      preview.replaceChildren(canvas);
      testOnce(node, () => file);
    };
    const testLive = async (closed: AbortSignal): Promise<void> => {
      // Screen readers must not read five results a second.
      node.ariaLive = null;
      lastTestExample = null;
      while (!closed.aborted) {
        try {
          await test(() => camera.video);
        } catch (error) {
          if (closed.aborted) return;
          camera.close();
          fail(error);
        }
        await new Promise((resolve) => setTimeout(resolve, LIVE_MS));
      }
    };
    const buttons = h(
      'div',
      'buttons',
      {},
      photoChooser(node, text('choosePhoto'), /* multiple */ false, testFile),
      camera.button(preview, testLive),
    );
    node.append(buttons, h('div', 'result', {}, preview, bars));
    return node;
  }

  /** Add the cards of the classes and the card for tests, unless the view has them. */
  function addCards({ input, classes }: Outline): void {
    if (cards) return;
    const modelClasses = classes.length > MAX_OWN_CLASSES ? [] : classes;
    const names = namedClasses ?? modelClasses;
    cards = names.map((name) => {
      if (input === 'images') return picturesCard(name, camera, wording, onExamples);
      return linesCard(name, input, wording, onExamples);
    });
    const invitation = h('p', 'text', {}, text('question'));
    if (names.length === 0) say(title, text('testTitle'));
    else title.after(invitation, h('div', 'classes', {}, ...cards.map(({ node }) => node)));
    box.append(input === 'images' ? pictureTestCard() : lineTestCard(input));
  }

  // Start with the outline, which the manifest gives without a large download. A ZIP file has no outline before it is
  // loaded. For any other address, a missing outline points to a mistake.
  box.hidden = true;
  void fetchOutline(address, signal).then((outline) => {
    // A classifier needs at least two classes, so naming only one is a mistake too.
    const hasSingleClass = namedClasses?.length === 1;
    const hasWrongAddress = !outline && !/\.zip($|[?#])/i.test(address);
    if (outline && !hasSingleClass) addCards(outline);
    box.hidden = false;
    set({});
    // Show a mistake in the attributes at once. `Model.load` finds it before it downloads an engine.
    if (hasSingleClass || hasWrongAddress) load().catch(fail);
  });
}
