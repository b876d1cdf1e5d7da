// Trains the CNN with the layers API of TensorFlow.js.
import * as tf from '@tensorflow/tfjs';

// Otherwise the library chooses WebGL on a GPU that Chromium emulates.
await tf.setBackend('cpu'); // not counted

function tensors({ images, labels }) {
  const pixel = (_, at) => images[Math.floor(at / 784)].data[4 * (at % 784)] / 127.5 - 1;
  return [tf.tensor(new Float32Array(images.length * 784).map(pixel)).reshape([-1, 28, 28, 1]), tf.oneHot(labels, 10)];
}

export async function train(training, test, { epochs, batchSize, learningRate, onStep, weights }) {
  const model = tf.sequential();
  model.add(tf.layers.conv2d({ inputShape: [28, 28, 1], filters: 8, kernelSize: 5, activation: 'relu' }));
  model.add(tf.layers.maxPooling2d({ poolSize: 2 }));
  model.add(tf.layers.conv2d({ filters: 16, kernelSize: 5, activation: 'relu' }));
  model.add(tf.layers.maxPooling2d({ poolSize: 2 }));
  model.add(tf.layers.flatten());
  model.add(tf.layers.dense({ units: 10, activation: 'softmax' }));
  model.setWeights(weights.channelsLast.map((values) => tf.tensor(values))); // not counted
  model.compile({ optimizer: tf.train.sgd(learningRate), loss: 'categoricalCrossentropy', metrics: ['accuracy'] });
  const callbacks = { onBatchEnd: (_, { loss }) => onStep(loss) };
  await model.fit(...tensors(training), { epochs, batchSize, shuffle: false, callbacks });
  return (await model.evaluate(...tensors(test))[1].data())[0];
}
