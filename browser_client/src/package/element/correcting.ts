/** The view for a run with visitors: the visitor asks the shared model, corrects it, and sees the next model. */
import {
  type About,
  type Client,
  type ClientState,
  type Example,
  type FedbusError,
  type KeptExample,
  Model,
  type Offer,
  type SharedOptions,
} from '../client';
import { exampleField, thumbnail, unreadable } from './inputs';
import { asProblem, bar, button, fill, h, type Host, problemView, say } from './view';

/** Most classes that the visitor sees as buttons. With more, a field searches them. */
const MAX_CHOICES = 12;

/** Show the view, and return the function that asks for consent. */
export function correcting(
  { box, report, signal }: Host<ClientState>,
  client: Client,
  gateway: string,
  options: SharedOptions,
): (offer: Offer) => Promise<boolean> {
  let model: Model | null = null;
  let error: FedbusError | null = null;
  /** The example on the screen. `before` is the first answer to it, and `label` that of the visitor. */
  let asked: { readonly example: Example; before?: string; label?: string | number } | null = null;
  /** Answers the offer while it is shown. */
  let answer: ((agrees: boolean) => void) | null = null;
  let newest: number | undefined;
  const rows = new Map<string, HTMLElement>();

  const attempt = async (work: () => Promise<unknown>): Promise<void> => {
    error = null;
    await work().catch((reason) => (error = asProblem(reason)));
    render();
  };
  const version = h('small', 'version');
  const input = h('div', 'input');
  const subject = h('div', 'subject');
  const result = h('div', 'verdict', { ariaLive: 'polite' });
  const step = h('div', 'step', { tabIndex: -1 });
  const terms = h('div', 'terms', { tabIndex: -1 });
  const card = h('div', 'card', { hidden: true }, subject, result, step, terms);
  const status = h('p', 'status news', { role: 'status' });
  const progress = h('progress', 'progress', { ariaLabel: 'Progress of the training' });
  const [problem, showProblem] = problemView();
  const retry = button('', () => (client.start(), model ?? attempt(load)), 'primary');
  const list = h('div', 'examples');
  const forget = (id?: string): unknown =>
    attempt(async () => (await client.forget(id), answer?.(false), (asked = null), box.focus()));
  const keptTitle = h(
    'div',
    'heading',
    {},
    h('strong', '', {}, 'Kept in this browser'),
    button('Delete all', () => forget(), 'quiet'),
  );
  const kept = h('div', 'kept', {}, keptTitle, list);
  const title = h('div', 'heading', {}, h('strong', 'title', {}, 'Try the model'), version);
  box.part.add('visitor');
  box.replaceChildren(title, input, card, status, progress, problem, retry, kept);

  async function load(): Promise<void> {
    const [meter, size] = [h('progress', 'progress', { ariaLabel: 'Download' }), h('small', 'figures')];
    input.replaceChildren('Loading the model…', meter, size);
    render();
    model = await Model.shared(gateway, {
      ...options,
      signal,
      onProgress: ({ loaded, total }) => {
        fill(meter, (loaded / total) % 1 || null);
        say(size, `${(loaded / 1e6).toFixed(1)} of ${(total / 1e6).toFixed(1)} MB`);
      },
    }).finally(() => input.replaceChildren());
    signal.addEventListener('abort', () => model!.close());
    const intro = h('p', 'text', {}, 'It answers on your device. If it is wrong, you can teach it.');
    input.append(
      intro,
      exampleField(model.about, (read) => attempt(async () => ask({ example: read() }))),
    );
    const last = client.state.visitor!.examples.at(-1);
    if (last) await ask({ ...last });
  }

  async function ask(next: NonNullable<typeof asked>): Promise<void> {
    answer?.(false);
    asked = next;
    for (const node of [subject, step]) node.replaceChildren();
    result.replaceChildren(h('progress', 'progress', { ariaLabel: 'The model is thinking' }));
    render();
    const shown = await pictureOrText(next.example, 448);
    if (asked !== next) return;
    subject.replaceChildren(shown);
    await (shown ? predict() : Promise.reject(unreadable([next.example as Blob]))).catch(
      (reason) => ((asked = null), Promise.reject(reason)),
    );
  }

  /** Show what the newest model says. Without a connection, the loaded one answers. */
  async function predict(): Promise<void> {
    const shown = asked;
    await model!.update().catch(() => false);
    if (shown === null) return;
    const [best = []] = await model!.predict([shown.example], { top: MAX_CHOICES });
    if (asked !== shown) return;
    const { label, value } = best[0]!;
    const says = value === undefined ? label : String(Number(value.toPrecision(4)));
    const isFirst = shown.before === undefined;
    shown.before ??= says;
    result.replaceChildren(
      h('small', '', {}, isFirst ? 'The model says' : 'The new model says'),
      h('strong', 'answer', {}, says),
      ...(shown.before === says ? [] : [h('small', '', {}, `Before, it said ${shown.before}.`)]),
      h('div', 'predictions', {}, ...best.slice(0, value === undefined ? 3 : 0).map((one) => bar(one, false))),
    );
    // A new model must not interrupt a visitor who is answering.
    if (!isFirst && !step.querySelector('[part~=right]')) return;
    const teach = (given: string | number): unknown =>
      attempt(async () => {
        go(h('progress', 'progress', { ariaLabel: 'Preparing your answer' }));
        try {
          if (await client.add([shown.example], [given])) shown.label = given;
        } finally {
          if (asked === shown) go(...question());
        }
      });
    const question = (): Node[] => {
      if (shown.label !== undefined)
        return [h('p', 'text', {}, 'Your answer: ', h('strong', '', {}, String(shown.label)))];
      if (!client.state.visitor!.open) return [];
      if (value !== undefined) return [numberField(teach)];
      const likely = best.slice(1).map((one) => one.label);
      const wrong = button('Wrong', () => go(...classField(model!.about, likely, teach)));
      return [
        h(
          'div',
          'buttons',
          {},
          button('Right', () => teach(label), 'right'),
          wrong,
        ),
      ];
    };
    step.replaceChildren(...question());
  }

  /** Show the next step. It takes the focus, because the pressed button disappears. */
  function go(...nodes: Node[]): void {
    step.replaceChildren(...nodes);
    step.focus();
  }

  function rowOf(one: KeptExample): HTMLElement {
    const text = h('span', '', {}, h('strong', '', {}, String(one.label)), h('small', ''));
    const opener = h('button', 'opener', { title: 'Ask the model again' }, text);
    opener.onclick = () =>
      model && attempt(() => ask({ ...one })).then(() => card.scrollIntoView({ block: 'nearest' }));
    void pictureOrText(one.example).then((node) => opener.prepend(node));
    const remover = Object.assign(
      button('Delete', () => forget(one.id), 'quiet'),
      { ariaLabel: `Delete ${one.label}` },
    );
    return h('div', 'example', {}, opener, remover);
  }

  function render(): void {
    const { state } = client;
    const { text, examples, model: round } = state.visitor!;
    if (model && round !== newest && (newest = round) !== model.about.round) void attempt(predict);
    say(version, model ? `Version ${model.about.round}` : '');
    say(status, state.phase === 'failed' ? '' : text);
    say(retry, state.phase === 'failed' || (error && !model) ? 'Try again' : '');
    card.hidden = asked === null;
    progress.hidden = state.phase !== 'training';
    fill(progress, state.share % 1 || null);
    kept.hidden = examples.length === 0;
    const wanted = new Map(examples.map((one) => [one.id + one.label, one]));
    for (const [key, row] of rows) if (!wanted.has(key) && rows.delete(key)) row.remove();
    for (const [key, one] of wanted) {
      if (!rows.has(key)) list.prepend(rows.set(key, rowOf(one)).get(key)!);
      say(rows.get(key)!.querySelector('small')!, one.counted ? '✓ counted' : 'not counted yet');
    }
    showProblem(error ?? state.error);
    report(error ? { ...state, error } : state);
  }

  signal.addEventListener('abort', client.subscribe(render));
  void attempt(load);
  return ({ text }) =>
    new Promise((resolve) => {
      answer = (agrees) => (terms.replaceChildren(), (step.hidden = false), resolve(agrees));
      const paragraphs = text.split('\n\n').flatMap((paragraph) => {
        const [first, ...items] = paragraph.split('\n• ');
        const bullets = items.map((item) => h('li', '', {}, item));
        return [h('p', 'text', {}, first!), h('ul', '', { hidden: items.length === 0 }, ...bullets)];
      });
      const buttons = [button('Agree', () => answer!(true), 'primary'), button('No, thanks', () => answer!(false))];
      step.hidden = true;
      terms.append(
        h('strong', '', {}, 'Teach the shared model?'),
        h('div', 'offer', {}, ...paragraphs),
        h('div', 'buttons', {}, ...buttons),
      );
      terms.focus();
    });
}

async function pictureOrText(example: Example, side?: number): Promise<Node | string> {
  if (example instanceof Blob) return (await thumbnail(example, side)) ?? '';
  const cells =
    typeof example === 'string' ? [example] : Object.values(example).map((cell) => (cell === '' ? null : cell) ?? '–');
  return h('span', 'quote', {}, cells.join(' · ').replace(/^(.{200}).+/su, '$1…'));
}

function numberField(teach: (value: number) => unknown): Node {
  const field = h('input', 'field', { type: 'number', step: 'any', required: true });
  const onsubmit = (): boolean => (teach(field.valueAsNumber), false);
  return h(
    'form',
    'form',
    { onsubmit },
    h('label', '', {}, 'The right answer', field),
    h('button', 'button primary', {}, 'Teach the model'),
  );
}

/** Return a button for each of the `likely` classes, and a search if the model has more. */
function classField({ classes }: About, likely: readonly string[], teach: (label: string) => unknown): Node[] {
  const choices = h('div', 'buttons choices', { role: 'group', ariaLabel: 'The right answer' });
  const placeholder = `Search ${classes.length} answers`;
  const field = h('input', 'field', {
    type: 'search',
    placeholder,
    ariaLabel: placeholder,
    hidden: classes.length <= MAX_CHOICES,
  });
  const search = (): void => {
    const word = field.value.trim().toLowerCase();
    const place = (name: string): number => name.toLowerCase().indexOf(word);
    const found = word
      ? classes.filter((name) => place(name) >= 0).sort((a, b) => place(a) - place(b) || a.length - b.length)
      : likely;
    const buttons = found.slice(0, MAX_CHOICES).map((name) => button(name, () => teach(name)));
    choices.replaceChildren(...(found.length > 0 ? buttons : [h('small', '', {}, 'The model has no such answer.')]));
  };
  (field.oninput = search)();
  return [h('strong', '', {}, 'What is the right answer?'), field, choices];
}
