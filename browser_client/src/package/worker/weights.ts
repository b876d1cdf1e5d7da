/** Writes and reads a model's trained weights under the names that they have in the user's PyTorch module. */
import { CheckError } from '../../schemas/checks';
import type { Manifest } from '../../schemas/generated/manifest';
import { readWeights, writeWeights } from '../../training/safetensors';
import { InputError } from './problems';

/** What a manifest says about the module. `tensors` maps the names in Hugging Face's files to those of the manifest. */
export interface Origin {
  readonly own?: unknown;
  readonly tensors?: Readonly<Record<string, unknown>> | null;
}

/** Start of the names in an adapter of `peft`. */
const ADAPTER = 'base_model.model.';

export class WeightFiles {
  constructor(
    private readonly manifest: Manifest,
    private readonly origin: Origin,
  ) {}

  /** Return a safetensors file. */
  write(parameters: Float32Array): Uint8Array<ArrayBuffer> {
    return writeWeights(
      this.manifest.trainable.map((tensor) => ({ ...tensor, name: this.#inModule(tensor.name) })),
      parameters,
    );
  }

  /** Read a safetensors file, or raw float32 as in the `parameters.f32` of `fedbus model export`. Throws InputError. */
  read(file: Uint8Array<ArrayBuffer>): Float32Array<ArrayBuffer> {
    // With its header, a safetensors file of these tensors is always larger.
    const isRaw = file.length === 4 * this.manifest.trainable_count;
    const parameters = isRaw ? new Float32Array(file.slice().buffer) : this.#readNamed(file);
    if (parameters.every(Number.isFinite)) return parameters;
    throw new InputError('weights', 'the weights have a NaN or an infinity');
  }

  #readNamed(file: Uint8Array<ArrayBuffer>): Float32Array<ArrayBuffer> {
    // The header is JSON, and follows its length.
    if (file[8] !== '{'.charCodeAt(0) || file[7] !== 0) {
      const count = this.manifest.trainable_count;
      throw new InputError('weights', `the weights are neither safetensors nor ${count} numbers as float32`);
    }
    const saved = Object.entries(this.origin.tensors ?? {});
    const otherNames = (name: string): string[] => [
      this.#inModule(name),
      ADAPTER + this.#inModule(name),
      ...saved.filter(([, own]) => own === name).map(([inFile]) => inFile),
    ];
    try {
      return readWeights(file, this.manifest.trainable, otherNames);
    } catch (error) {
      throw error instanceof CheckError ? new InputError('weights', error.message) : error;
    }
  }

  /** The build puts a text classifier of Hugging Face into another module, as its attribute `model`. */
  #inModule(name: string): string {
    return 'vocabulary' in this.manifest.model && !this.origin.own ? name.replace(/^model\./, '') : name;
  }
}
