/**
 * The view of `<fedbus-client>` for a run with visitors: the visitor asks the run's model, corrects it, and sees the
 * next model.
 *
 * 1. The visitor enters an example in the `Front`, the input area that is already on the screen.
 * 2. `use` loads the `Model`, and a `Question` shows the example with its prediction.
 * 3. The visitor gives it a label. `#teach` passes this answer to the `Client`, which asks for
 *    consent if necessary, stores the answer in the browser, and sends updates from it.
 * 4. When the run has a new model, the example is predicted again.
 */
import type { ConsentFacts, Device, Example, KeptExample, Progress, VisitorStatus } from '../api';
import { Client, type ClientState, FedbusError, Model } from '../client';
import { CORRECTING, ERRORS, FORMS, FRONT, STATUS } from '../words/english';
import { statusText } from '../words/status';
import type { Wording } from '../words/wording';
import { ConsentForm } from './consent_form';
import { button, fill, h, say } from './dom';
import type { Front } from './front';
import type { Host } from './host';
import { pictureOrText, unreadable } from './example_view';
import { type KeptList, keptList } from './kept_list';
import { despiteOutage, isOutage, pauseAfter, restartAfterOutages } from './outage';
import { isAccepted, type Preview } from './preview';
import { asProblem, problemView } from './problems';
import { type Label, MAX_CHOICES, Question } from './question';
import { rowForm } from './row_form';
import { wordingFor } from './word_hints';

const WORDS = { ...FRONT, ...CORRECTING, ...FORMS, ...STATUS, ...ERRORS };
/** Pixels of the side of the photo in question, enough for a screen with double density. */
const PHOTO_SIDE = 448;

/**
 * Fill the `box` of the element (`host`) below the front, until its `signal` aborts. `preview` has the facts about the
 * run from which the front was drawn. `example` is what the visitor has already entered there.
 */
export function correcting(host: Host<ClientState>, front: Front, preview: Preview, example: Example | null): void {
  new Correcting(host, front, preview).use(example);
}

class Correcting {
  readonly #wording: Wording<keyof typeof WORDS>;
  readonly #options: { readonly token: string; readonly device: Device };
  readonly #client: Client;
  #model: Model | null = null;
  #loading: Promise<void> | null = null;
  #question: Question | null = null;
  #error: FedbusError | null = null;
  #isUpdating = false;
  /** The answers that the client has not stored yet. `isOffline` marks one that waits for a first response. */
  readonly #pending = new Set<{ isOffline: boolean }>();

  readonly #download = h('div', 'download');
  readonly #card = h('div', 'card');
  readonly #status = h('p', 'status news', { role: 'status' });
  readonly #retry = button('', () => this.use(null));
  readonly #learned = h('small', 'learned');
  readonly #version = h('small', 'version');
  readonly #consent: ConsentForm;
  readonly #kept: KeptList;
  readonly #showProblem: (error: FedbusError | null) => void;

  constructor(
    private readonly host: Host<ClientState>,
    private readonly front: Front,
    private readonly preview: Preview,
  ) {
    const { attribute, signal } = host;
    this.#wording = wordingFor(host, WORDS);
    this.#consent = new ConsentForm(host);
    this.#kept = keptList(host);
    const [problem, showProblem] = problemView(host);
    this.#showProblem = showProblem;
    const footer = h('div', 'footer', {}, this.#learned, this.#version);
    host.box.append(this.#download, this.#card, this.#consent.node, this.#status, problem, this.#retry);
    host.box.append(this.#kept.detach(), footer);
    front.onUse = (example) => this.use(example);

    this.#options = { token: attribute('token') ?? '', device: (attribute('device') ?? 'auto') as Device };
    // In a run with visitors, a request for consent always has `facts`, from which the form builds its text.
    this.#client = new Client(host.gateway!, { ...this.#options, consent: ({ facts }) => this.#askForConsent(facts!) });
    restartAfterOutages(this.#client, signal);
    const unsubscribe = this.#client.subscribe(() => this.#onClientChange());
    signal.addEventListener('abort', () => {
      unsubscribe();
      this.#client.stop();
      this.#model?.close();
    });
  }

  /**
   * Start the client and load the model if necessary, and show the prediction for an example. With null, keep the
   * present example, or else show the last answered one. `kept` is the earlier answer if the visitor reopens an
   * example.
   */
  use(example: Example | null, kept?: KeptExample): void {
    if (example !== null) this.#showQuestion(example, kept);
    void this.#attempt(async () => {
      if (['idle', 'failed'].includes(this.#client.state.phase)) this.#client.start();
      if (this.#model === null) {
        this.#loading ??= this.#load();
        await this.#loading;
      }
      const latest = this.#client.state.visitor?.examples.at(-1);
      if (this.#question === null && latest) this.#showQuestion(latest.example, latest);
      await this.#predict();
      if (kept) this.#card.scrollIntoView({ block: 'nearest' });
    });
  }

  /** Do some work, and show its result or its failure. */
  async #attempt<T>(work: () => Promise<T>): Promise<T | undefined> {
    this.#error = null;
    this.#render();
    try {
      return await work();
    } catch (reason) {
      this.#error = asProblem(reason);
      // The worker has crashed, so the next attempt needs a new one.
      if (this.#error.code === 'closed') this.#model = null;
      return undefined;
    } finally {
      this.#render();
    }
  }

  /** Load the model, retrying while the server is down, and show the fields for its examples. */
  async #load(): Promise<void> {
    const { front } = this;
    try {
      const download = () => this.#downloadModel().catch((error: unknown) => this.#onFailedDownload(error));
      const result = await despiteOutage(download, () => undefined, this.host.signal);
      if (result instanceof FedbusError) throw result;
      this.#model = result;
    } finally {
      this.#loading = null;
      front.showNotice();
    }
    const { about } = this.#model;
    front.showSize();
    // A row of a table needs a field for each column, which only the loaded model can name.
    if (about.input === 'vectors') {
      const hadFocus = front.input.matches(':focus-within');
      const onRow = (read: () => Example): unknown => this.#attempt(async () => this.use(read()));
      front.input.replaceChildren(rowForm(about, this.#wording, onRow));
      if (hadFocus) front.input.querySelector<HTMLElement>('[part~=field]')!.focus();
    } else if (about.input !== this.preview.input) {
      // The model takes another kind of example than the preview said, so the front needs another field.
      front.showField(about.input);
    }
  }

  /**
   * Throw if the server is down, so that the download is repeated. Otherwise return the failure, and leave the retry to
   * the visitor: a file that always breaks off would use up their data.
   */
  async #onFailedDownload(error: unknown): Promise<FedbusError> {
    const problem = asProblem(error);
    if (!isOutage(problem)) return problem;
    this.front.showNotice('unavailable');
    if (problem.code !== 'object_unreachable') throw problem;
    // This small request throws during an outage.
    await isAccepted(this.preview.gateway);
    return problem;
  }

  async #downloadModel(): Promise<Model> {
    const label = this.#wording.text('loading');
    const meter = h('progress', 'progress', { ariaLabel: label });
    this.#download.replaceChildren(h('small', 'figures', {}, label), meter);
    const onProgress = ({ loaded, total }: Progress): void => {
      this.front.showNotice();
      // The engine loads and starts without reporting progress.
      const isDownloading = loaded > 0 && loaded < total;
      fill(meter, isDownloading ? loaded / total : null);
    };
    const options = { ...this.#options, signal: this.host.signal, onProgress };
    return Model.shared(this.host.gateway!, options).finally(() => this.#download.replaceChildren());
  }

  /** Put another example on the screen. That declines a consent which is still open for the previous one. */
  #showQuestion(example: Example, kept?: KeptExample): void {
    const store = async (label: Label): Promise<boolean> => {
      if (kept === undefined) return this.#client.add([example], [label]);
      // A reopened example is a small copy, which would count as another one.
      await this.#client.relabel(kept.id, label);
      return true;
    };
    const teacher = {
      isOpen: () => this.#client.state.visitor?.open ?? true,
      isDeclined: () => this.#consent.isDeclined,
      emit: this.host.emit,
      onChange: () => this.#render(),
      teach: (label: Label) => this.#teach(() => store(label)),
    };
    const question = new Question(this.#wording, teacher, example, kept?.label);
    this.#consent.decide(/* agrees */ false);
    this.#question = question;
    this.#card.replaceChildren(question.subject, question.result, question.step);
  }

  /**
   * Fetch the run's newest weights, and show their prediction. If the download fails, use the weights already loaded.
   */
  async #predict(): Promise<void> {
    const model = this.#model!;
    const question = this.#question;
    this.#render();
    await model.update().catch(() => false);
    if (question === null) return;
    try {
      // The example is drawn only once, and reused for later models. Null means that the browser cannot read the photo.
      const subject = question.subject.firstChild ?? (await pictureOrText(question.example, this.#wording, PHOTO_SIDE));
      if (subject === null) throw unreadable([question.example as Blob], this.#wording);
      question.subject.replaceChildren(subject);
      // One more than the choices, because the visitor may reject the first.
      const [predictions] = await model.predict([question.example], { top: MAX_CHOICES + 1 });
      if (question === this.#question) question.show(predictions!, model.about);
    } catch (error) {
      // Ignore the failure if the visitor has moved on to another example in the meantime.
      if (question !== this.#question) return;
      this.#question = null;
      throw error;
    }
  }

  /** Have the client store an answer, and return whether it has. Wait for the gateway if it has never answered yet. */
  async #teach(store: () => Promise<boolean>): Promise<boolean> {
    // After "No, thanks", only the visitor's own wish to share leads here.
    this.#consent.isDeclined = false;
    const answer = { isOffline: false };
    this.#pending.add(answer);
    // "Delete all" also withdraws an answer that is waiting for the server.
    const add = async (): Promise<boolean> => this.#pending.has(answer) && store();
    const onOutage = (): void => {
      answer.isOffline = true;
      this.#render();
    };
    const isKept = await this.#attempt(() =>
      despiteOutage(add, onOutage, this.host.signal).finally(() => this.#pending.delete(answer)),
    );
    return isKept === true;
  }

  /** Show the consent form when the client asks for it, and return whether the visitor agrees. */
  async #askForConsent(facts: ConsentFacts): Promise<boolean> {
    // Several answers can have waited for the server, and one refusal covers them all.
    if (this.#consent.isDeclined) return false;
    const agrees = this.#consent.ask(facts);
    this.#render();
    return agrees;
  }

  /** Delete one stored answer, or all of them without `id`. */
  async #forget(id?: string): Promise<void> {
    if (id === undefined) this.#pending.clear();
    this.#closeQuestion();
    await this.#client.forget(id);
  }

  async #relabel(id: string, label: Label): Promise<void> {
    this.#closeQuestion();
    await this.#client.relabel(id, label);
  }

  /**
   * Remove the present question, because it may show an answer that is about to change. Do so before the change: by its
   * end, the visitor may have asked the next question.
   */
  #closeQuestion(): void {
    this.#consent.decide(/* agrees */ false);
    this.#question = null;
    this.#render();
  }

  #onClientChange(): void {
    void this.#followModel();
    this.#render();
  }

  /** Load the model of the round that the client reports, which can be an earlier one, and predict again with it. */
  async #followModel(): Promise<void> {
    if (this.#isUpdating) return;
    this.#isUpdating = true;
    for (let attempts = 0; this.#hasOtherModel; attempts += 1) {
      const isUpdated = await this.#model!.update().catch(() => false);
      if (isUpdated) await this.#attempt(() => this.#predict());
      else await pauseAfter(attempts);
    }
    this.#isUpdating = false;
  }

  get #hasOtherModel(): boolean {
    const { phase, visitor } = this.#client.state;
    if (this.#model === null || visitor === null || phase === 'failed' || this.host.signal.aborted) return false;
    return visitor.model !== this.#model.about.round;
  }

  /** Bring all nodes up to date, and report the state to the page. */
  #render(): void {
    if (this.host.signal.aborted) return;
    const { text } = this.#wording;
    const { state } = this.#client;
    const { round, answers: learnedAnswers } = this.#model?.about ?? {};
    // An outage ends by itself, and the notice or the status mentions it.
    const clientProblem = isOutage(state.error) ? null : state.error;
    const problem = this.#error ?? clientProblem;
    const isStuck = problem !== null && (state.phase === 'failed' || this.#model === null);
    this.#card.hidden = this.#question === null || this.#model === null;
    this.#showStatus();
    this.#showProblem(problem);
    // After a crash, only a new tab helps.
    const mayRetry = isStuck && problem.code !== 'engine_crashed';
    say(this.#retry, mayRetry ? text('retry') : '');
    this.#showKept();
    // Without class sums, the server cannot tell how many of the trained answers were different ones.
    const learned = this.preview.hasClassSums ? learnedAnswers : 0;
    say(this.#learned, learned ? text('learnedFrom', { count: learned }) : '');
    say(this.#version, round ? text('version', { count: round }) : '');
    this.host.report(this.#error ? { ...state, error: this.#error } : state);
  }

  #showKept(): void {
    const { visitor } = this.#client.state;
    if (visitor === null) return;
    const { examples, pseudonyms, classes, isStored } = visitor;
    const actions = {
      open: (kept: KeptExample) => this.use(kept.example, kept),
      forget: this.#forget.bind(this),
      relabel: this.#relabel.bind(this),
    };
    this.#kept.show({ key: this.preview.ledgerKey, examples, pseudonyms, classes, ...actions }, isStored);
  }

  #showStatus(): void {
    const status = this.#currentStatus();
    const isOffline = [...this.#pending].some((answer) => answer.isOffline);
    if (isOffline) say(this.#status, this.#wording.text('offline'));
    else say(this.#status, status && statusText(status, this.#wording));
    this.#status.part.toggle('done', status?.answers === 'arrived');
  }

  /**
   * Return the status to show. Its `answers` says how far the stored answers have got, from `sending` to `arrived` at
   * the server. Its `model` says whether a model includes them yet. Null hides either sentence.
   *
   * The visitor could mistake `arrived` for news about the present answer, which is not stored yet. So show `sending`
   * or nothing while one is in progress.
   */
  #currentStatus(): VisitorStatus | undefined {
    const { phase, visitor, error } = this.#client.state;
    if (visitor === null || (phase === 'failed' && !isOutage(error))) return undefined;
    const { status } = visitor;
    // The client stores examples only after consent.
    const hasAgreed = visitor.examples.length > 0 && !this.#consent.isOpen;
    if (hasAgreed && this.#pending.size > 0) return { ...status, answers: 'sending', model: null };
    const isAnswering = this.#pending.size > 0 || this.#question?.isShared === false;
    if (isAnswering && status.answers === 'arrived') return { ...status, answers: null, model: null };
    return status;
  }
}
