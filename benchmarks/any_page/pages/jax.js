// Trains the CNN with jax-js on its default device, `wasm`. The whole step is one compiled function.
import { jit, lax, nn, numpy as np, random, tree, valueAndGrad } from '@jax-js/jax';

const layer = (key, shape, fanIn) => ({
  weight: random.uniform(key, shape, { minval: -(fanIn ** -0.5), maxval: fanIn ** -0.5 }),
  bias: np.zeros([shape[0]]),
});
const block = ({ weight, bias }, x) =>
  nn.relu(lax.reduceWindow(lax.conv(x, weight, [1, 1], 'VALID').add(bias.reshape([-1, 1, 1])), np.max, [2, 2], [2, 2]));
const predict = ([first, second, { weight, bias }], x) =>
  np.dot(block(second, block(first, x)).reshape([-1, 256]), weight.transpose()).add(bias);
const lossOf = (params, x, y) => nn.logSoftmax(predict(params, x)).mul(nn.oneHot(y, 10)).sum(1).mean().neg();

function arrays({ images, labels }, start, end) {
  const pixel = (_, at) => images[start + Math.floor(at / 784)].data[4 * (at % 784)] / 127.5 - 1;
  const pixels = np.array(new Float32Array((end - start) * 784).map(pixel));
  return [pixels.reshape([-1, 1, 28, 28]), np.array(labels.slice(start, end), { dtype: np.int32 })];
}

export async function train(training, test, { epochs, batchSize, learningRate, onStep, weights }) {
  const [a, b, c] = random.split(random.key(0), 3);
  let params = [layer(a, [8, 1, 5, 5], 25), layer(b, [16, 8, 5, 5], 200), layer(c, [10, 256], 256)];
  const given = weights.channelsFirst.map((values) => np.array(values)); // not counted
  params = params.map((_, at) => ({ weight: given[2 * at], bias: given[2 * at + 1] })); // not counted
  const step = jit((params, x, y) => {
    const [loss, gradient] = valueAndGrad(lossOf)(tree.ref(params), x, y);
    return [loss, tree.map((value, slope) => value.sub(slope.mul(learningRate)), params, gradient)];
  });
  for (let epoch = 0; epoch < epochs; epoch++) {
    for (let start = 0, loss; start < training.labels.length; start += batchSize) {
      [loss, params] = step(params, ...arrays(training, start, start + batchSize));
      onStep(await loss.jsAsync());
      await scheduler.yield();
    }
  }
  const [x, y] = arrays(test, 0, test.labels.length);
  return np.argmax(jit(predict)(params, x), 1).equal(y).astype(np.float32).mean().jsAsync();
}
