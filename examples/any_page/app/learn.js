import { Model } from 'fedbus-client';

// The model's folder is public/cnn.
const model = await Model.load('cnn/', { classes: ['cat', 'dog'] });
learn.onclick = async () => {
  const images = [...cats.files, ...dogs.files];
  const labels = images.map((_, at) => (at < cats.files.length ? 'cat' : 'dog'));
  await model.fit(images, labels, { epochs: 10, onEpoch: ({ loss }) => (answer.value = `loss ${loss.toFixed(2)}`) });
};
photo.onchange = async () => (answer.value = (await model.predict([...photo.files]))[0][0].label);
