// Trains the CNN of cnn.py, which build.sh has exported.
import { Model } from 'fedbus-client';

export async function train(training, test, { epochs, batchSize, learningRate, onStep }) {
  const model = await Model.load('cnn/');
  const options = { epochs, batchSize, learningRate, shuffle: false, onStep: ({ loss }) => onStep(loss) };
  await model.fit(training.images, training.labels, options);
  return (await model.evaluate(test.images, test.labels)).accuracy;
}
