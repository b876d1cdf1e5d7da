/** jax-js on WebAssembly. The whole step, with gradient and update, is one compiled function. */
import type { Array as JaxArray } from '@jax-js/jax';
import type { Manifest } from '../../../../browser_client/src/schemas/generated/manifest';
import type { Engine, EngineFiles } from '../../../../browser_client/src/training/engine';
import { inputShape } from '../../../../browser_client/src/training/manifest';
import { type Library, type ModelSpec, outputs } from '../models';
import { causalMask, frozenOf, joined, type PeerMaker, specOf, targetsOf, trainedOf, type Weight } from '../peer';
import type * as Jax from '@jax-js/jax';

export const ENGINE: PeerMaker = {
  // The manifest lists the files to load under this name.
  opens: 'step',
  // The interface requires a preference, but the benchmark opens each library by its name.
  preference: 0,
  whyNot: () => Promise.resolve(null),
  label: ({ threads }) => Promise.resolve(`jax-js wasm, ${threads} threads`),
  async open(manifest, files, { threads }) {
    // jax-js always uses as many threads as there are cores, or a single one without SharedArrayBuffer.
    if (threads === 1) Object.defineProperty(globalThis, 'SharedArrayBuffer', { value: undefined });
    else Object.defineProperty(navigator, 'hardwareConcurrency', { value: threads });
    const jax = await import('@jax-js/jax');
    await jax.init('wasm');
    jax.defaultDevice('wasm');
    return openJax(jax, manifest, files);
  },
};

/** Functions of jax-js dispose their arguments; `ref` keeps them. */
function libraryOf({ numpy: np, nn, lax }: typeof Jax): Library<JaxArray> {
  return {
    add: (a, b) => np.add(a.ref, b.ref),
    scale: (a, factor) => np.multiply(a.ref, factor),
    multiply: (a, b) => np.multiply(a.ref, b.ref),
    matmul: (a, b) => np.matmul(a.ref, b.ref),
    linear(x, weight, bias) {
      const product = np.matmul(x.ref, np.transpose(weight.ref));
      return bias === null ? product : np.add(product, bias.ref);
    },
    reshape: (x, shape) => np.reshape(x.ref, [...shape]),
    transpose: (x, order) => np.transpose(x.ref, [...order]),
    concat: (parts, axis) => np.concatenate(parts.map((part) => part.ref), axis),
    first: (x) => x.ref.slice([], 0),
    softmax: (x) => nn.softmax(x.ref, -1),
    normalized: (x, epsilon) => nn.standardize(x.ref, -1, { epsilon }),
    gelu: (x) => nn.gelu(x.ref, { approximate: false }),
    relu: (x) => nn.relu(x.ref),
    convolution: (x, weight, bias) =>
      np.add(lax.conv(x.ref, weight.ref, [1, 1], 'SAME'), np.reshape(bias.ref, [1, -1, 1, 1])),
    pool(x) {
      const [count, channels, height, width] = x.shape as [number, number, number, number];
      return np.max(np.reshape(x.ref, [count, channels, height / 2, 2, width / 2, 2]), [3, 5]);
    },
    embedding: (ids, table) => np.take(table.ref, ids.ref.astype(np.int32), 0),
    causalMask: (tokens) => np.array(causalMask(tokens)).reshape([tokens, tokens]),
  };
}

type Tensors = { [name: string]: JaxArray };

function openJax(jax: typeof Jax, manifest: Manifest, files: EngineFiles): Engine {
  const { numpy: np, nn } = jax;
  const spec: ModelSpec = specOf(files);
  const library = libraryOf(jax);
  const arrayOf = ({ data, shape }: Weight): JaxArray => np.array(data).reshape(shape);
  const arraysOf = (weights: ReadonlyMap<string, Weight>): Tensors =>
    Object.fromEntries([...weights].map(([name, weight]) => [name, arrayOf(weight)]));
  const lossOf = (trained: Tensors, frozen: Tensors, inputs: JaxArray, targets: JaxArray): JaxArray => {
    const logits = outputs(library, spec, new Map([...Object.entries(frozen), ...Object.entries(trained)]), inputs);
    const logProbabilities = nn.logSoftmax(logits.reshape(targets.shape), -1);
    return np.negative(np.sum(np.multiply(targets.ref, logProbabilities))).div(targets.shape[0]!);
  };
  const step = jax.jit((trained: Tensors, frozen: Tensors, inputs: JaxArray, targets: JaxArray, rate: JaxArray) => {
    const [loss, gradient] = jax.valueAndGrad(lossOf)(jax.tree.ref(trained), frozen, inputs, targets);
    const update = (weight: JaxArray, slope: JaxArray): JaxArray => weight.sub(slope.mul(rate.ref));
    return [loss, jax.tree.map(update, trained, gradient as Tensors)] as [JaxArray, Tensors];
  });
  const frozen = arraysOf(frozenOf(files));
  let trained: Tensors = {};
  let rate = np.array(0);
  return {
    begin(base, learningRate) {
      jax.tree.dispose(trained);
      trained = arraysOf(trainedOf(spec, base));
      rate = np.array(learningRate);
      return Promise.resolve();
    },
    // Each step runs the whole model, with its frozen layers.
    features: (inputs) => Promise.resolve(inputs),
    predict: () => Promise.reject(new Error('only steps are measured')),
    async trainStep(features, labels) {
      const shape = inputShape(manifest.model);
      const count = features.length / shape.reduce((product, extent) => product * extent, 1);
      const inputs = np.array(features).reshape([count, ...shape]);
      const targets = arrayOf(targetsOf(manifest, labels));
      const [loss, changed] = step(trained, jax.tree.ref(frozen), inputs, targets, rate.ref);
      trained = changed;
      await jax.blockUntilReady(jax.tree.ref(trained));
      return (await loss.data())[0]!;
    },
    async parameters() {
      return joined(await Promise.all(spec.trainable.map(({ name }) => trained[name]!.ref.data())));
    },
    release() {
      jax.tree.dispose([trained, frozen]);
      return Promise.resolve();
    },
  };
}
