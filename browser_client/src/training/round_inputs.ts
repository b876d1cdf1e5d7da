/** Downloads the data that all tasks of a round share: its spec, the model's manifest, and the base parameters. */
import type { ObjectStore } from '../objects/store';
import { parseJson } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import { type Ref, TaskSpec } from '../schemas/generated/protocol';
import type { EnginePool, Job } from './engine_pool';
import { type TaskType, taskTypeOf } from './kind';
import { parseManifest } from './manifest';
import { personalRanges, type Range, readVector } from './user_state';

export interface RoundInputs {
  readonly spec: TaskSpec;
  readonly manifest: Manifest;
  readonly job: Job;
  readonly taskType: TaskType;
  readonly base: Float32Array;
  /** The server's control variate for SCAFFOLD. It is null if it is all zeros, or if the run has none. */
  readonly control: Float32Array | null;
  /** The positions of the personal parameters. */
  readonly personal: readonly Range[];
}

export class Rounds {
  /** The latest request, which may still be downloading, with the digest of its spec. */
  #latest: { readonly spec: string; readonly inputs: Promise<RoundInputs> } | null = null;
  /** The round that was loaded last. The next one often has the same manifest, and may have the same model. */
  #loaded: RoundInputs | null = null;

  constructor(
    private readonly objects: ObjectStore,
    private readonly engines: EnginePool,
  ) {}

  /**
   * Return the data of the round with this spec. Only the data of the latest round is kept. After a failure, the next
   * call tries again.
   */
  get(spec: Ref): Promise<RoundInputs> {
    if (this.#latest?.spec !== spec.sha256) {
      const round = { spec: spec.sha256, inputs: this.#fetch(spec) };
      this.#latest = round;
      round.inputs.catch(() => {
        if (this.#latest === round) this.#latest = null;
      });
    }
    return this.#latest!.inputs;
  }

  /** Download a round's data, and reuse the manifest and the parameters of the previous round if they are the same. */
  async #fetch(ref: Ref): Promise<RoundInputs> {
    const { objects } = this;
    const spec = parseJson(await objects.get(ref), TaskSpec, 'spec');
    const openKind = taskTypeOf(spec);
    const hasSameManifest = this.#loaded?.spec.artifacts.sha256 === spec.artifacts.sha256;
    const manifest = hasSameManifest ? this.#loaded!.manifest : parseManifest(await objects.get(spec.artifacts));
    const sameBase = this.#loaded?.spec.base_model.sha256 === spec.base_model.sha256 ? this.#loaded.base : null;
    // Free the previous round's parameters before downloading new ones, because both can be large.
    if (sameBase === null) this.#loaded = null;

    // Without a batch size, a step takes one image with its augmented copies.
    const batch = spec.batch_size ?? 1 + spec.augmentations;
    const job = { artifacts: spec.artifacts.sha256, manifest, batch };
    // Reject a model that cannot be trained here before downloading it.
    await this.engines.choose(job);

    const needed = [spec.artifacts, spec.base_model, spec.control].filter((object) => object !== null);
    objects.need('round', needed);
    const bytes = sameBase ?? (await objects.get(spec.base_model, spec.run));
    const base = new Float32Array(bytes.buffer, bytes.byteOffset, bytes.byteLength / Float32Array.BYTES_PER_ELEMENT);
    let control = null;
    if (spec.control !== null) {
      control = readVector(await objects.get(spec.control), base.length, "the server's control variate");
    }
    const personal = personalRanges(manifest.trainable, spec.personal);
    this.#loaded = { spec, manifest, job, taskType: openKind(manifest.model), base, control, personal };
    return this.#loaded;
  }
}
