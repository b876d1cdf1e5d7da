/** Downloads the data that all tasks of a round share. */
import type { ObjectStore } from '../objects/store';
import { parseJson } from '../schemas/checks';
import type { Manifest } from '../schemas/generated/manifest';
import { type Ref, TaskSpec } from '../schemas/generated/protocol';
import { kindOf, type TaskKind } from './kind';
import { parseManifest } from './manifest';
import { personalRanges, type Range, readVector } from './user_state';

export interface RoundInputs {
  readonly spec: TaskSpec;
  readonly manifest: Manifest;
  readonly kind: TaskKind;
  readonly base: Float32Array;
  /** The server's control variate, or null for zeros. */
  readonly control: Float32Array | null;
  /** The positions of the parameters that stay with their user. */
  readonly personal: readonly Range[];
}

export class Rounds {
  #latest: { readonly spec: string; readonly inputs: Promise<RoundInputs> } | null = null;

  /** `check` rejects if this client cannot do the tasks of a round. It is called before the large downloads. */
  constructor(
    private readonly objects: ObjectStore,
    private readonly check: (spec: TaskSpec, manifest: Manifest) => Promise<void>,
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

  async #fetch(ref: Ref): Promise<RoundInputs> {
    const { objects } = this;
    const spec = parseJson(await objects.get(ref), TaskSpec, 'spec');
    const openKind = kindOf(spec);
    const manifest = parseManifest(await objects.get(spec.artifacts));
    await this.check(spec, manifest);
    objects.need('round', [spec.artifacts, spec.base_model, ...(spec.control === null ? [] : [spec.control])]);
    const bytes = await objects.get(spec.base_model, spec.run);
    const base = new Float32Array(bytes.buffer, bytes.byteOffset, bytes.byteLength / 4);
    const control =
      spec.control === null
        ? null
        : readVector(await objects.get(spec.control), base.length, "the server's control variate");
    const personal = personalRanges(manifest.trainable, spec.personal);
    return { spec, manifest, kind: openKind(manifest.model), base, control, personal };
  }
}
