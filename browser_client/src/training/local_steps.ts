/**
 * Corrects the steps of SGD on a client, with the same bits as agents/core/learning/local_method.py: momentum, weight
 * decay, the proximal terms of FedProx (Li et al. 2020, arXiv 1812.06127) and Ditto (Li et al. 2021, arXiv 2012.04221),
 * and the control variates of SCAFFOLD (Karimireddy et al. 2020, arXiv 1910.06378).
 *
 * Each operation is rounded to float32. Factors are computed in double precision and rounded once. Running statistics
 * of batch norms have no gradient, so they keep the values of the plain step.
 */
import type { TaskSpec } from '../schemas/generated/protocol';
import type { Engine } from './engine';

const { fround } = Math;

/** A term that pulls the parameters towards `anchor` in each step. */
export interface Pull {
  readonly strength: number;
  readonly anchor: Float32Array;
}

/** Return whether the training of the shared model needs corrected steps. `has_control` stands for SCAFFOLD. */
export function correctsSteps(spec: TaskSpec): boolean {
  return spec.momentum > 0 || spec.weight_decay > 0 || spec.proximal > 0 || spec.has_control;
}

/**
 * Trains with corrected steps. The engine takes a plain step of SGD. This class derives the gradient from that step,
 * adds the further terms, and loads the result into the engine before the next step. The engine's optimizer must have
 * no state, because loading parameters resets it.
 */
export class CorrectedSteps {
  /** The parameters before the next step. */
  readonly parameters: Float32Array<ArrayBuffer>;
  /** The change in the current step, which is subtracted from the parameters. */
  readonly #change: Float32Array;
  readonly #velocity: Float32Array | null;

  /** `drift` is the server's minus the user's control variate, or null if the run has none. */
  constructor(
    private readonly engine: Engine,
    private readonly spec: TaskSpec,
    start: Float32Array,
    private readonly pull: Pull,
    private readonly drift: Float32Array | null = null,
  ) {
    this.parameters = new Float32Array(start);
    this.#change = new Float32Array(start.length);
    this.#velocity = spec.momentum > 0 ? new Float32Array(start.length) : null;
  }

  /**
   * Take one corrected step, and return the loss before it. The engine must have the same parameters as this object.
   */
  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    const loss = await this.engine.trainStep(features, targets);
    this.correct(await this.engine.parameters());
    await this.engine.begin(this.parameters, this.spec.learning_rate);
    return loss;
  }

  /** Update `parameters`. `stepped` are the parameters after the engine's plain step. */
  correct(stepped: Float32Array): void {
    const { learning_rate: rate, weight_decay: decay, momentum } = this.spec;
    const { strength, anchor } = this.pull;
    const parameters = this.parameters;
    const change = this.#change;
    const velocity = this.#velocity;
    const drift = this.drift;
    // The running statistics of batch norms come last. Copy them, and correct only the `count` values before them.
    const count = parameters.length - this.spec.statistics;
    parameters.set(stepped.subarray(count), count);
    // The plain step is the learning rate times the gradient, so each further term is multiplied by the rate, too.
    // Storing a value in a Float32Array rounds it, so the outermost operations need no `fround`.
    for (let index = 0; index < count; index++) change[index] = parameters[index]! - stepped[index]!;
    if (decay > 0) {
      const factor = fround(rate * decay);
      for (let index = 0; index < count; index++) change[index] = change[index]! + fround(factor * parameters[index]!);
    }
    if (strength > 0) {
      const factor = fround(rate * strength);
      for (let index = 0; index < count; index++) {
        change[index] = change[index]! + fround(factor * fround(parameters[index]! - anchor[index]!));
      }
    }
    if (velocity !== null) {
      const factor = fround(momentum);
      for (let index = 0; index < count; index++) {
        velocity[index] = fround(factor * velocity[index]!) + change[index]!;
        change[index] = velocity[index]!;
      }
    }
    if (drift !== null) {
      const factor = fround(rate);
      for (let index = 0; index < count; index++) change[index] = change[index]! + fround(factor * drift[index]!);
    }
    for (let index = 0; index < count; index++) parameters[index] = parameters[index]! - change[index]!;
  }
}
