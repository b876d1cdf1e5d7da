/**
 * The mathematics and the privacy rules of a site. They are those of a Python site, and run in Python in this tab:
 * `fedbus/sites/tab/`. Python keeps only what it was given since `open`, and stores nothing.
 *
 * Call `open`, then `add` for all photos, then `list`. Call the last two again when photos come.
 */
import { bytesOf } from '../schemas/bytes';
import { anything, type Check, CheckError, parseJson, record } from '../schemas/checks';
import type { Statement, Task } from '../schemas/generated/protocol';
import { Advice, Review } from '../schemas/generated/review';
import {
  Admitted,
  type Guess,
  Guesses,
  Listed,
  Outlook,
  type OwnLabel,
  type PhotoPath,
  type PhotoSide,
  Refusal,
  Scored,
  Study,
  Summed,
} from '../schemas/generated/tab';
import { findTensor, readHeader } from '../training/safetensors';
import type { Python } from './python/python';

type Bytes = Uint8Array<ArrayBuffer>;

/** Bytes of a sketch: 32 × 32 grey pixels, row by row. */
export const SKETCH_BYTES = 32 * 32;
/** Photos in one call, so that a label does not wait long behind it. */
const AT_ONCE = 250;

/** The site cannot do what it was asked to. The message is for the owner. Only `problem` may leave. */
export class SiteProblem extends Error {
  override readonly name = 'SiteProblem';
  readonly problem: Refusal['problem'];

  constructor({ problem, message }: Refusal) {
    super(message);
    this.problem = problem;
  }
}

/** A run as the gateway has sent it. Python checks all of it, so nothing here has passed a check that drops fields. */
export interface RunDocuments {
  readonly site: string;
  /** The gateway's address, as the owner should read it. */
  readonly coordinator: string;
  /** The ID of the event `run.started`. */
  readonly startId: string;
  /** The data of that event, as `JSON.parse` returns them. */
  readonly started: unknown;
  /** The objects `started.dataset` and `started.artifacts`. */
  readonly dataset: Bytes;
  readonly manifest: Bytes;
  /** The object `dataset.teacher`, or null if the run has none. */
  readonly teacher: Bytes | null;
}

/** A photo that has passed the encoder. Its id has 16 hexadecimal digits. */
export interface EncodedPhoto {
  readonly id: string;
  readonly features: Float32Array;
  readonly sketch: Uint8Array;
}

/** The answer to a task, before any masks. */
export interface Sums extends Summed {
  readonly sums: BigInt64Array<ArrayBuffer>;
  /** The new record of the groups, or null if it is unchanged. Store it before the sums leave. */
  readonly groups: Bytes | null;
}

/** A shared model. `weights` is the object of `model.published`, or the run's base model for round 0. */
export interface RoundModel {
  readonly round: number;
  readonly weights: Bytes;
  /** `head.unconfirmed` of that event. */
  readonly unconfirmed?: readonly number[];
}

/** What a model says about photos. */
export interface Predictions {
  /** The index of each photo's best class in `Study.classes`. */
  readonly classes: Int32Array<ArrayBuffer>;
  /** [photos, classes]. */
  readonly probabilities: Float32Array<ArrayBuffer>;
}

/** Any method can reject with `SiteProblem`. Arrays are copied, so the caller keeps them. */
export class Core {
  readonly #python: Pick<Python, 'call'>;

  constructor(python: Pick<Python, 'call'>) {
    this.#python = python;
  }

  /** Begin with a run, and forget all photos. Rejects with `SiteProblem` if a tab cannot take part in it. */
  async open(run: RunDocuments): Promise<Study> {
    const teacher = tensorsOf(run.teacher);
    const opening = {
      site: run.site,
      coordinator: run.coordinator,
      start_id: run.startId,
      teacher_shapes: teacher.slice(0, 2).map(({ shape }) => shape),
    };
    const started = new TextEncoder().encode(JSON.stringify(run.started));
    const buffers = [started, run.dataset, run.manifest, ...teacher.map(({ data }) => data)];
    return (await this.#call('open', opening, buffers, Study)).answer;
  }

  /** Take photos in, and return the teacher's guess for each. A photo that is here already keeps its features. */
  async add(photos: readonly EncodedPhoto[]): Promise<Guess[]> {
    const guesses: Guess[] = [];
    for (let start = 0; start < photos.length; start += AT_ONCE) {
      const batch = photos.slice(start, start + AT_ONCE);
      const buffers = [bytesOf(batch.map(({ features }) => features)), bytesOf(batch.map(({ sketch }) => sketch))];
      const { answer } = await this.#call('add', { ids: batch.map(({ id }) => id) }, buffers, Guesses);
      guesses.push(...answer.guesses);
    }
    return guesses;
  }

  /**
   * Make these files the site's photos. Each must have been added. Store the resulting `sides` before any other call.
   * This draws the test photos for ever, so call it after a pass, and not during one.
   *
   * @param sides All that were ever stored.
   * @param secret At least 16 random bytes that the site keeps for ever.
   */
  async list(files: readonly PhotoPath[], sides: readonly PhotoSide[], secret: Uint8Array): Promise<Listed> {
    const folder = { files: files.map(({ path, photo }) => ({ path, photo })), sides };
    return (await this.#call('list', folder, [secret], Listed)).answer;
  }

  /** Return what the review page shows. `corrections` are the newest one of each photo, here and below. */
  async review(corrections: readonly OwnLabel[]): Promise<Review> {
    return (await this.#call('review', { corrections }, [], Review)).answer;
  }

  /** Return the order and the guesses. The photo `lookingAt` stays first. */
  async advise(corrections: readonly OwnLabel[], lookingAt: string | null = null): Promise<Advice> {
    return (await this.#call('advise', { corrections, looking_at: lookingAt }, [], Advice)).answer;
  }

  /** Say what `sums` would send. `groups` is the stored record, or null. This fixes no group. */
  async outlook(corrections: readonly OwnLabel[], groups: Bytes | null): Promise<Outlook> {
    return (await this.#call('outlook', { corrections }, [groups ?? NO_BYTES], Outlook)).answer;
  }

  /**
   * Check a task against the approved run, and return its digest. `spec` is the object `task.spec`.
   *
   * The caller stores the digests that it has answered. A repeated one gets the last sums again, or a coordinator could
   * watch each label arrive. More than `Study.most_tasks` different ones need a new approval.
   */
  async admit(task: Task, spec: Bytes, helpers: readonly Statement[]): Promise<string> {
    const asked = { round: task.round, seed: task.seed, has_state: task.state !== null, helpers };
    return (await this.#call('admit', asked, [spec], Admitted)).answer.digest;
  }

  /** Return the sums for an admitted task. Rejects with the problem `few_photos` if there is no group. */
  async sums(corrections: readonly OwnLabel[], groups: Bytes | null): Promise<Sums> {
    const { answer, buffers } = await this.#call('sums', { corrections }, [groups ?? NO_BYTES], Summed);
    const [sums = new ArrayBuffer(0), changed] = buffers;
    return { ...answer, sums: new BigInt64Array(sums), groups: changed ? new Uint8Array(changed) : null };
  }

  /**
   * Score a model beside the teacher and the site's own model. Only the stored groups count, and none is formed.
   * Sending more than `Study.most_models` messages with different digests needs a new approval.
   */
  async scores(model: RoundModel, corrections: readonly OwnLabel[], groups: Bytes | null): Promise<Scored> {
    const asked = { round: model.round, unconfirmed: model.unconfirmed ?? [], corrections };
    return (await this.#call('scores', asked, [model.weights, groups ?? NO_BYTES], Scored)).answer;
  }

  /** Apply a model to features [photos, width]. The photos need not have been added. */
  async predict(weights: Bytes, features: Float32Array): Promise<Predictions> {
    const { buffers } = await this.#call('predict', {}, [weights, features], anything);
    const [classes = new ArrayBuffer(0), probabilities = new ArrayBuffer(0)] = buffers;
    return { classes: new Int32Array(classes), probabilities: new Float32Array(probabilities) };
  }

  async #call<T>(method: string, message: object, buffers: readonly ArrayBufferView[], check: Check<T>) {
    const reply = await this.#python.call(method, JSON.stringify(message), buffers);
    const { answer, refusal } = parseJson(reply.json, Reply, method);
    if (refusal) throw new SiteProblem(Refusal(refusal, method));
    return { answer: check(answer, method), buffers: reply.buffers };
  }
}

const NO_BYTES = new Uint8Array();
const Reply = record({ answer: anything, refusal: anything });

/** Return the captions, the broad captions and the settings. Without them, Python says why the run is refused. */
function tensorsOf(teacher: Bytes | null) {
  if (!teacher) return [];
  try {
    const header = readHeader(teacher, 'teacher');
    return [
      findTensor(teacher, 'captions', 'F32', 2, header),
      findTensor(teacher, 'broad_captions', 'F32', 2, header),
      findTensor(teacher, 'settings', 'U8', 1, header),
    ];
  } catch (error) {
    if (error instanceof CheckError) return [];
    throw error;
  }
}
