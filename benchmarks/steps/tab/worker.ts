/** Measure training steps of one engine of the browser client, or of another library behind the same interface. */
import type { Manifest } from '../../../browser_client/src/schemas/generated/manifest';
import { engines } from '../../../browser_client/src/training/all_engines';
import { choose } from '../../../browser_client/src/training/choice';
import { type Engine, moduleName } from '../../../browser_client/src/training/engine';
import { filesOf, offered, parseManifest } from '../../../browser_client/src/training/manifest';
import type { PeerMaker } from './peer';

/** A command: open an engine, take the steps that are compared with torch, or repeat the measured work for some time. */
export type Command =
  | { readonly do: 'open'; readonly engine: string; readonly threads: number; readonly folder: string }
  | { readonly do: 'check' }
  | { readonly do: 'turn'; readonly milliseconds: number };

/** The losses before each step, and the L2 norm of the difference to torch's parameters, relative to their change. */
export interface CheckedSteps {
  readonly losses: readonly number[];
  readonly error: number;
}

/** The result of a command: null, the compared steps, or the milliseconds of each repetition. */
export type Answer = null | CheckedSteps | readonly number[];

/** The data and the work to measure for one model, as benchmarks/steps/cases.py writes them. */
interface Work {
  readonly inputs: Float32Array<ArrayBuffer>;
  readonly labels: readonly number[];
  /** Number of examples in `inputs`. */
  readonly count: number;
  /** Images to predict before the training steps of each repetition. */
  readonly images: Float32Array<ArrayBuffer>;
  readonly imageCount: number;
  readonly steps: number;
  readonly rate: number;
  /** Number of steps after which torch has the `expected` parameters. */
  readonly checkedSteps: number;
  readonly base: Float32Array<ArrayBuffer>;
  readonly expected: Float32Array<ArrayBuffer>;
}

const peers = import.meta.glob<PeerMaker>('./peers/*.ts', { import: 'ENGINE' });
const page = new URL('../', self.location.href).href;

interface Opened {
  readonly engine: Engine;
  readonly work: Work;
}

let opened: Opened | null = null;

async function bytes(address: string): Promise<Uint8Array<ArrayBuffer>> {
  const response = await fetch(`${page}${address}`);
  if (!response.ok) throw new Error(`${address}: ${response.status}`);
  return new Uint8Array(await response.arrayBuffer());
}

async function makerOf(name: string, manifest: Manifest): Promise<PeerMaker> {
  for (const [path, load] of Object.entries(peers)) if (moduleName(path) === name) return load();
  return (await choose(name, Object.keys(offered(manifest)), engines())).maker;
}

async function open(engine: string, threads: number, folder: string): Promise<null> {
  const text = new TextDecoder().decode(await bytes(`${folder}/manifest.json`));
  const manifest = parseManifest(text);
  const maker = await makerOf(engine, manifest);
  const obstacle = await maker.whyNot();
  if (obstacle !== null) throw new Error(obstacle);
  const { files: paths } = JSON.parse(text) as { readonly files: Readonly<Record<string, { readonly path: string }>> };
  // A role is the key of a file in the manifest, such as `weights`.
  const roles = [...filesOf(manifest, maker.opens).keys()];
  const files = await Promise.all(roles.map(async (role) => [role, await bytes(`${folder}/${paths[role]!.path}`)] as const));
  const work = await workOf(folder);
  // The libraries in peers/ also need the description of the model's architecture. The client's engines ignore it.
  const contents = new Map([...files, ['model', await bytes(`${folder}/model.json`)] as const]);
  opened = { engine: await maker.open(manifest, contents, { wasmFolder: page, threads }), work };
  return null;
}

async function workOf(folder: string): Promise<Work> {
  const floats = async (name: string): Promise<Float32Array<ArrayBuffer>> =>
    new Float32Array((await bytes(`${folder}/${name}.f32`)).buffer);
  const settings = JSON.parse(new TextDecoder().decode(await bytes(`${folder}/work.json`))) as Work;
  const [inputs, images] = await Promise.all([floats('inputs'), floats('images')]);
  const [base, expected] = await Promise.all([floats('base'), floats('expected')]);
  return { ...settings, inputs, images, base, expected };
}

async function begun(): Promise<Opened> {
  if (opened === null) throw new Error('no engine is open');
  await opened.engine.begin(opened.work.base, opened.work.rate);
  return opened;
}

/** Run the frozen backbone and take one step on the batch. Returns the loss before the step. */
async function step({ engine, work }: Opened): Promise<number> {
  return engine.trainStep(await engine.features(work.inputs, work.count), work.labels);
}

async function predict({ engine, work }: Opened): Promise<void> {
  if (work.imageCount > 0) await engine.predict(await engine.features(work.images, work.imageCount), work.imageCount);
}

async function check(): Promise<CheckedSteps> {
  const current = await begun();
  await predict(current);
  const losses: number[] = [];
  while (losses.length < current.work.checkedSteps) losses.push(await step(current));
  return { losses, error: errorOf(await current.engine.parameters(), current.work) };
}

async function turn(milliseconds: number): Promise<number[]> {
  const current = await begun();
  const times: number[] = [];
  const started = performance.now();
  for (let [from, now] = [started, started]; now - started < milliseconds; from = now) {
    await predict(current);
    for (let taken = 0; taken < current.work.steps; taken++) await step(current);
    now = performance.now();
    times.push(now - from);
  }
  return times;
}

function errorOf(parameters: Float32Array, { base, expected }: Work): number {
  let [difference, change] = [0, 0];
  for (const [index, value] of expected.entries()) {
    difference += (parameters[index]! - value) ** 2;
    change += (value - base[index]!) ** 2;
  }
  return Math.sqrt(difference / change);
}

function answer(command: Command): Promise<Answer> {
  switch (command.do) {
    case 'open':
      return open(command.engine, command.threads, command.folder);
    case 'check':
      return check();
    case 'turn':
      return turn(command.milliseconds);
  }
}

self.onmessage = ({ data }: MessageEvent<Command>) => {
  answer(data).then(
    (result) => self.postMessage({ answer: result }),
    (error: unknown) => self.postMessage({ error: error instanceof Error ? error.message : String(error) }),
  );
};
