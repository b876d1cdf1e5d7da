/**
 * The file format of `Model.save` and `Model.restore`: trained weights under their names in the user's PyTorch module.
 */
import { CheckError, integer, named, parseJson } from '../../schemas/checks';
import type { Manifest } from '../../schemas/generated/manifest';
import { readMetadata, readWeights, writeWeights } from '../../training/safetensors';
import type { Classes } from './classes';
import { InputError } from './problems';

/** What a manifest says about the module. `tensors` maps the names in Hugging Face's files to those of the manifest. */
export interface Origin {
  /** Present if the user has written the module. Only its presence matters here. */
  readonly own?: unknown;
  readonly tensors?: Readonly<Record<string, unknown>> | null;
}

/** The prefix that Hugging Face's library `peft` puts before the tensor names in an adapter file, such as for LoRA. */
const ADAPTER = 'base_model.model.';
/** The number in a file's metadata. Files without one, as from PyTorch, are read in the same way. */
const FORMAT = 1;

/**
 * Converts between files and the flat vector of trained parameters. A page can give a model's outputs its own class
 * names, so `classes` lists the names in use, and the output of each.
 */
export class WeightFiles {
  constructor(
    private readonly manifest: Manifest,
    private readonly classes: Classes,
    private readonly origin: Origin,
  ) {}

  /** Return a safetensors file. Its metadata has the output of each class that the page has named. */
  write(parameters: Float32Array): Uint8Array<ArrayBuffer> {
    const { names, outputs } = this.classes;
    const outputsByName = names.map((name, index) => [name, outputs[index]!] as const);
    const renamed = outputsByName.filter(([name, output]) => name !== this.manifest.model.classes[output]);
    const outputsOfRenamed = renamed.length > 0 && { outputs: JSON.stringify(Object.fromEntries(renamed)) };
    return writeWeights(
      this.manifest.trainable.map((tensor) => ({ ...tensor, name: this.#inModule(tensor.name) })),
      parameters,
      { fedbus_format: `${FORMAT}`, ...outputsOfRenamed },
    );
  }

  /** Read a safetensors file, or raw float32 as in the `parameters.f32` of `fedbus model export`. Throws InputError. */
  read(file: Uint8Array<ArrayBuffer>): Float32Array<ArrayBuffer> {
    // The size identifies raw float32, because a safetensors file of the same tensors also has a header.
    const isRaw = file.length === 4 * this.manifest.trainable_count;
    const parameters = isRaw ? new Float32Array(file.slice().buffer) : this.#readNamed(file);
    if (parameters.every(Number.isFinite)) return parameters;
    throw new InputError('weights', 'the weights have a NaN or an infinity');
  }

  /**
   * Read a safetensors file. Its tensors may be named as in the manifest, the module, `peft` or Hugging Face's files.
   */
  #readNamed(file: Uint8Array<ArrayBuffer>): Float32Array<ArrayBuffer> {
    // The header is JSON, and follows its length: 8 bytes, of which the last and highest is 0.
    const isSafetensors = file[7] === 0 && file[8] === '{'.charCodeAt(0);
    if (!isSafetensors) {
      const count = this.manifest.trainable_count;
      throw new InputError('weights', `the weights are neither safetensors nor ${count} numbers as float32`);
    }
    const saved = Object.entries(this.origin.tensors ?? {});
    const otherNames = (name: string): string[] => [
      this.#inModule(name),
      ADAPTER + this.#inModule(name),
      ...saved.filter(([, inManifest]) => inManifest === name).map(([inFile]) => inFile),
    ];
    try {
      const metadata = readMetadata(file);
      if (Number(metadata.fedbus_format) > FORMAT) {
        const message = `the weights have format ${metadata.fedbus_format}, and this version reads up to ${FORMAT}`;
        throw new InputError('later_format', message, 'Upgrade fedbus-client.');
      }
      this.#checkClasses(metadata.outputs);
      return readWeights(file, this.manifest.trainable, otherNames);
    } catch (error) {
      // Report a malformed file as the page's mistake. An InputError already has its code and hint.
      if (error instanceof InputError || !(error instanceof CheckError)) throw error;
      throw new InputError('weights', error.message);
    }
  }

  /**
   * Refuse weights that were saved with the classes in another order, which would silently swap the predictions. `json`
   * is the metadata from `write`: an object that maps class names to outputs.
   */
  #checkClasses(json = '{}'): void {
    const saved = new Map(
      Object.entries(parseJson(json, named(integer(0), this.manifest.model.classes.length), 'weights')),
    );
    const { names, outputs } = this.classes;
    const moved = names.find((name, index) => saved.has(name) && saved.get(name) !== outputs[index]);
    if (moved === undefined) return;
    const hint = 'Load the model with the same `classes` in the same order.';
    throw new InputError('weights', `the weights have the class ${JSON.stringify(moved)} at another output`, hint);
  }

  /** Return the name of a tensor in the user's module. */
  #inModule(name: string): string {
    // `fedbus artifacts build` wraps a text classifier of Hugging Face in another module, so its names in the manifest
    // begin with `model.`. Only text classifiers have a `vocabulary`.
    const isWrapped = 'vocabulary' in this.manifest.model && !this.origin.own;
    return isWrapped ? name.replace(/^model\./, '') : name;
  }
}
