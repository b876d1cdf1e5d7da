/** Writes the events of a run, with values that differ wherever a page could confuse them. */
import { createHash } from 'node:crypto';
import { Playback } from '../../src/runs/playback';
import { sum } from '../../src/runs/statistics';
import type { Ref } from '../../src/schemas/generated/protocol';

export const START = Date.parse('2026-03-02T10:00:00Z');
export const USERS = ['ada', 'bo', 'cy'];
export const CLASSES = ['cat', 'dog', 'fox'];

/** A confusion matrix, with a row for each true class. */
export type Matrix = readonly (readonly number[])[];

/** The matrices of the base model and three rounds, on 100, 200 and 150 examples. Round 2 is the best. */
// prettier-ignore
export const MATRICES: readonly Matrix[] = [
  [[50, 30, 20], [40, 120, 40], [30, 30, 90]],
  [[70, 20, 10], [20, 160, 20], [30, 45, 75]],
  [[90, 6, 4], [4, 190, 6], [45, 45, 60]],
  [[80, 12, 8], [10, 170, 20], [40, 41, 69]],
];

const rightOf = (matrix: Matrix): number[] => matrix.map((row, index) => row[index]!);
const scoresOf = (confusion: Matrix) => ({
  confusion,
  per_class: rightOf(confusion).map((right, index) => right / sum(confusion[index]!)),
});

export const manifestOf = (model: object, more: object = {}): object => ({
  version: 1,
  name: 'tiny head',
  model,
  inputs: ['values', 'labels'],
  outputs: ['loss', 'logits'],
  label_smoothing: 0,
  optimizer: { stateless: true, learning_rate: 0.1, learning_rate_initializer: 'rate', weight_decay: 0 },
  trainable_count: 1,
  files: {},
  memory: { parameters: 1, forward_per_image: 1, step_per_image: 1 },
  ...more,
});

export class Story {
  readonly playback: Playback;
  readonly objects = new Map<string, Uint8Array<ArrayBuffer>>();
  /** The time of the last event. */
  now = START;
  /** The model that the next round starts from. */
  model = this.store('base model', 4_000);
  #base = { accuracy: 0, loss: 0 };

  constructor(readonly run = 'shop') {
    this.playback = new Playback(run);
    this.playback.caughtUp();
  }

  /** Store bytes or JSON. */
  store(value: unknown, size?: number): Ref {
    const bytes = Uint8Array.from(value instanceof Uint8Array ? value : Buffer.from(JSON.stringify(value)));
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    this.objects.set(sha256, bytes);
    return { sha256, size: size ?? bytes.length };
  }

  /** Add an event some seconds after the last one, or after the event with the number `cause`. */
  add(type: string, data: object, seconds = 1, cause?: number): this {
    this.now += 1_000 * seconds;
    const sequence = this.playback.lastSequence + 1;
    const ids = { id: `event-${sequence}`, causationid: cause && `event-${cause}` };
    const event = { ...ids, type: `fedbus.${type}`, data: { run: this.run, ...data } };
    this.playback.push(JSON.stringify(event), sequence, new Date(this.now).toISOString());
    this.playback.work(Infinity);
    if (this.playback.problem !== '') throw new Error(this.playback.problem);
    return this;
  }

  start(config: object = {}, started: object = {}): this {
    const images = { image_size: 2, channels: 1, classes: CLASSES, mean: [0], std: [1] };
    const refs = { dataset: this.store({}), artifacts: this.store(manifestOf(images)), base_model: this.model };
    return this.add(
      'run.started',
      { config: { rounds: 5, training: {}, ...config }, users: 3, ...refs, ...started },
      0,
    );
  }

  label(labels: Record<string, number[]> = { ada: [0, 0, 1], bo: [1, 1, 1, 2], cy: [1, 0] }, more: object = {}): this {
    for (const user in labels) this.add('images.labelled', { user, labels: labels[user], provider: 'truth', ...more });
    return this;
  }

  plan(round: number, users = USERS, planned: object = {}, task: object = {}): this {
    const spec = this.store('spec');
    const plan = { base_model: this.model, spec, users: users.length, quorum: 2, learning_rate: 0.025 };
    this.add('round.started', { round }).add('round.planned', { round, ...plan, ...planned });
    for (const user of users) this.add('task.assigned', { round, user, labels: [], spec, seed: 7, ...task }, 0);
    return this;
  }

  /** Add an update. Users have 10, 20 and 30 examples, and make fewer mistakes in each round. */
  submit(round: number, user: string, metrics: object = {}, more: object = {}): this {
    const rank = 1 + Math.max(0, USERS.indexOf(user));
    const reported = {
      predictions: Array(10 * rank).fill(0),
      examples: 10 * rank,
      mismatched_images: Math.max(0, 6 + rank - 2 * round),
      trained_images: 7 * rank + round,
      predict_s: 0.25 * rank,
      train_s: 0.5 * rank,
      ...metrics,
    };
    const update = { base_model: this.model.sha256, update: this.store('update', 1_500), norm: 0.2 * rank ** 2 };
    const client = { client: rank === 2 ? 'phone' : 'laptop', engine: 'wasm' };
    return this.add('update.submitted', { round, user, metrics: reported, ...update, ...client, ...more }, 2 * round);
  }

  close(round: number, more: object = {}): this {
    return this.add('round.closed', { round, reason: 'all', missing: 0, through: this.playback.lastSequence, ...more });
  }

  publish(round: number, more: object = {}): this {
    this.model = this.store(`model ${round} of ${this.run}`, 4_000);
    return this.add('model.published', { round, model: this.model, updates: 3, ...more }, 3);
  }

  /** Add an evaluation. Round 0 sets the score of the base model. */
  score(round: number, updated: object, more: object = {}): this {
    if (round === 0) this.#base = updated as never;
    return this.add('model.evaluated', { round, images: 450, base: this.#base, updated, ...more }, 4);
  }

  /** Add an evaluation with results by class. */
  evaluate(round: number, matrices = MATRICES, more: object = {}, classes = CLASSES): this {
    const matrix = matrices[round]!;
    const images = sum(matrix.flat());
    const details = this.store({ classes, base: scoresOf(matrices[0]!), updated: scoresOf(matrix) });
    const score = { accuracy: sum(rightOf(matrix)) / images, loss: 1.5 - 0.25 * round };
    return this.score(round, score, { images, details, ...more });
  }

  /** Add a round up to its model. */
  train(round: number, published: object = {}): this {
    this.plan(round);
    for (const user of USERS) this.submit(round, user);
    return this.close(round).publish(round, published);
  }

  /** Evaluate the base model, and add evaluated rounds. */
  rounds(count: number, matrices = MATRICES, classes = CLASSES): this {
    this.evaluate(0, matrices, {}, classes);
    for (let round = 1; round <= count; round++) this.train(round).evaluate(round, matrices, {}, classes);
    return this;
  }

  finish(status = 'completed', more: object = {}): this {
    return this.add('run.finished', { status, ...more });
  }
}

/** Return an open run of simulated users after some rounds. */
export const trained = (rounds: number, config: object = {}, run = 'shop'): Story =>
  new Story(run).start(config).label().rounds(rounds);
