// Gives the examples to the `train` of one library, and reports what happens to benchmarks/any_page/browser.py.
import { train } from 'library';

const query = new URLSearchParams(location.search);
const get = (name) => fetch(`data/${name}`);

/** Return images as a canvas would, with their labels. */
async function examples(name, labels) {
  const pixels = new Uint8ClampedArray(await (await get(`${name}.rgba`)).arrayBuffer());
  const size = pixels.length / labels.length;
  return { labels, images: labels.map((_, at) => new ImageData(pixels.slice(at * size, (at + 1) * size), 28)) };
}

const [times, losses, blocks] = [[], [], []];
const note = (tasks) => blocks.push(...tasks.map(({ duration }) => duration));
const observer = new PerformanceObserver((list) => note(list.getEntries()));
observer.observe({ type: 'longtask', buffered: true });

function finish(accuracy) {
  note(observer.takeRecords());
  window.report({ times, losses, blocks, accuracy, isolated: crossOriginIsolated });
}

const { labels, ...options } = await (await get('task.json')).json();
// With `seconds`, training has no end of its own, and the page reports that long after its first step.
const seconds = query.get('seconds');
if (seconds !== null) options.epochs = 10_000;
let reported = false;
function onStep(loss) {
  times.push(performance.now());
  losses.push(loss);
  if (reported || seconds === null || times.at(-1) - times[0] < 1000 * seconds) return;
  reported = true;
  // The browser lists a long task only after it has ended.
  scheduler.postTask(() => finish(null), { priority: 'user-blocking' });
}
const [training, test] = await Promise.all(['training', 'test'].map((name) => examples(name, labels[name])));
finish(await train(training, test, { ...options, onStep }));
