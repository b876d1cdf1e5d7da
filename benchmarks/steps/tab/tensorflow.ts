/** Train with TensorFlow.js as its documentation recommends, with variables and `minimize`. */
import * as tf from '@tensorflow/tfjs-core';
import '@tensorflow/tfjs-core/dist/register_all_gradients';
import type { Manifest } from '../../../browser_client/src/schemas/generated/manifest';
import type { Engine, EngineFiles } from '../../../browser_client/src/training/engine';
import { inputShape } from '../../../browser_client/src/training/manifest';
import { type Library, type ModelSpec, outputs } from './models';
import { causalMask, frozenOf, joined, specOf, targetsOf, trainedOf, type Weight } from './peer';

const LIBRARY: Library<tf.Tensor> = {
  add: tf.add,
  scale: (a, factor) => tf.mul(a, factor),
  multiply: tf.mul,
  matmul: (a, b) => tf.matMul(a, b),
  linear(x, weight, bias) {
    const flat = x.shape.length === 2 ? x : tf.reshape(x, [-1, x.shape.at(-1)!]);
    const product = tf.matMul(flat, weight, false, true);
    return tf.reshape(bias === null ? product : tf.add(product, bias), [...x.shape.slice(0, -1), weight.shape[0]!]);
  },
  reshape: (x, shape) => tf.reshape(x, [...shape]),
  transpose: (x, order) => tf.transpose(x, [...order]),
  concat: (parts, axis) => tf.concat([...parts], axis),
  first: (x) => tf.squeeze(tf.slice(x, [0, 0, 0], [-1, 1, -1]), [1]),
  softmax: (x) => tf.softmax(x),
  normalized(x, epsilon) {
    const { mean, variance } = tf.moments(x, -1, true);
    return tf.mul(tf.sub(x, mean), tf.rsqrt(tf.add(variance, epsilon)));
  },
  gelu: (x) => tf.mul(tf.mul(x, 0.5), tf.add(tf.erf(tf.mul(x, Math.SQRT1_2)), 1)),
  relu: tf.relu,
  // The CPU backends support only the channels-last format.
  convolution(x, weight, bias) {
    const images = tf.transpose(x, [0, 2, 3, 1]) as tf.Tensor4D;
    const kernel = tf.transpose(weight, [2, 3, 1, 0]) as tf.Tensor4D;
    return tf.transpose(tf.add(tf.conv2d(images, kernel, 1, 'same'), bias), [0, 3, 1, 2]);
  },
  pool: (x) => tf.transpose(tf.maxPool(tf.transpose(x, [0, 2, 3, 1]) as tf.Tensor4D, 2, 2, 'valid'), [0, 3, 1, 2]),
  // A product with one-hot vectors, because the WebAssembly backend has no gradient for gather.
  embedding(ids, table) {
    const oneHot = tf.oneHot(tf.reshape(tf.cast(ids, 'int32'), [-1]), table.shape[0]!);
    // The WebAssembly backend always returns integers here, so they must be cast.
    return tf.reshape(tf.matMul(tf.cast(oneHot, 'float32'), table), [...ids.shape, table.shape[1]!]);
  },
  causalMask: (tokens) => tf.tensor(causalMask(tokens), [tokens, tokens]),
};

/** Open an engine on a registered backend. */
export async function openTensorFlow(backend: string, manifest: Manifest, files: EngineFiles): Promise<Engine> {
  if (!(await tf.setBackend(backend))) throw new Error(`TensorFlow.js has no backend ${backend} here`);
  return new TensorFlow(manifest, specOf(files), frozenOf(files));
}

class TensorFlow implements Engine {
  readonly #frozen: ReadonlyMap<string, tf.Tensor>;
  #trained: ReadonlyMap<string, tf.Variable> = new Map();
  #optimizer = tf.train.sgd(0);

  constructor(
    private readonly manifest: Manifest,
    private readonly spec: ModelSpec,
    frozen: ReadonlyMap<string, Weight>,
  ) {
    this.#frozen = new Map([...frozen].map(([name, { data, shape }]) => [name, tf.tensor(data, shape)]));
  }

  async begin(base: Float32Array, learningRate: number): Promise<void> {
    for (const variable of this.#trained.values()) variable.dispose();
    const weights = [...trainedOf(this.spec, base)];
    this.#trained = new Map(weights.map(([name, { data, shape }]) => [name, tf.variable(tf.tensor(data, shape))]));
    this.#optimizer = tf.train.sgd(learningRate);
  }

  /** Return the inputs unchanged, because each step runs the whole model, with its frozen layers. */
  features(inputs: Float32Array<ArrayBuffer>): Promise<Float32Array<ArrayBuffer>> {
    return Promise.resolve(inputs);
  }

  predict(): Promise<Float32Array> {
    throw new Error('only steps are measured');
  }

  async trainStep(features: Float32Array<ArrayBuffer>, labels: readonly number[]): Promise<number> {
    const { manifest, spec } = this;
    const exampleShape = inputShape(manifest.model);
    const count = features.length / exampleShape.reduce((product, extent) => product * extent, 1);
    const inputs = tf.tensor(features, [count, ...exampleShape]);
    const { data, shape } = targetsOf(manifest, labels);
    const targets = tf.tensor(data, shape);
    const weights = new Map<string, tf.Tensor>([...this.#frozen, ...this.#trained]);
    const lossOf = (): tf.Scalar => {
      const logits = tf.reshape(outputs(LIBRARY, spec, weights, inputs), shape);
      return tf.neg(tf.div(tf.sum(tf.mul(targets, tf.logSoftmax(logits))), labels.length));
    };
    const loss = this.#optimizer.minimize(lossOf, true, [...this.#trained.values()])!;
    const value = (await loss.data())[0]!;
    tf.dispose([inputs, targets, loss]);
    return value;
  }

  async parameters(): Promise<Float32Array<ArrayBuffer>> {
    return joined(await Promise.all([...this.#trained.values()].map((variable) => variable.data())));
  }

  release(): Promise<void> {
    tf.disposeVariables();
    return Promise.resolve();
  }
}
