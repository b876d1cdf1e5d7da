/**
 * Runs the client's modules for browser tests: whole tasks with a record of their batches, or repeated single steps.
 */
import { deviceFeatures } from '../src/objects/feature_cache';
import { sha256Hex } from '../src/objects/digest';
import { ObjectStore } from '../src/objects/store';
import { parseJson } from '../src/schemas/checks';
import { type Ref, type Task, TaskSpec } from '../src/schemas/generated/protocol';
import { engines } from '../src/training/all_engines';
import { choose } from '../src/training/choice';
import type { Engine } from '../src/training/engine';
import { FrozenLayers, nameLayers } from '../src/training/frozen_layers';
import { taskTypeOf } from '../src/training/kind';
import { filesOf, offered, parseManifest } from '../src/training/manifest';
import { runTask } from '../src/training/task';
import type { Thinning } from '../src/training/vit/encoder';
import { servesAsThread } from '../src/training/vit/threads';
import { countBuffers } from './buffers';
import { loseDevice } from './lost_device';
import { findCpuNodes } from './placement';
import { runVit, type VitCommand } from './vit';

export interface HarnessCommand {
  /** Tasks to run in turn with one engine, which is kept while the artifacts stay the same. */
  readonly tasks: readonly Task[];
  readonly threads: number;
  /** The name of the engine, or empty for the preferred one. */
  readonly engine: string;
  /**
   * If not 0, do not run the tasks. Instead, repeat this many cycles of loading parameters, one step and reading them
   * back, with the first image of the first task.
   */
  readonly cycles: number;
  /** Instead, return the operators in the graphs of the first task that run on the CPU with `ort-webgpu`. */
  readonly placement: boolean;
  /** Instead, run the first task with `ort-webgpu` and lose the GPU during training. */
  readonly loseDevice: boolean;
  /** Reuse the results of frozen layers that the browser keeps. */
  readonly reuse?: boolean;
  /** Instead, run the kernels for Vision Transformers. */
  readonly vit?: VitCommand;
}

/** Records the digest of every input of the trained layers, and how many examples the frozen layers process. */
class RecordingEngine implements Engine {
  batches: string[] = [];
  processed = 0;

  constructor(private readonly engine: Engine) {}

  async predict(features: Float32Array<ArrayBuffer>, count: number): Promise<Float32Array> {
    this.batches.push(await sha256Hex(new Uint8Array(features.buffer)));
    return this.engine.predict(features, count);
  }

  async trainStep(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    this.batches.push(await sha256Hex(new Uint8Array(features.buffer)));
    return this.engine.trainStep(features, targets);
  }

  trainSummed(features: Float32Array<ArrayBuffer>, targets: readonly number[]): Promise<number> {
    return this.engine.trainSummed!(features, targets);
  }

  begin(base: Float32Array, learningRate: number): Promise<void> {
    return this.engine.begin(base, learningRate);
  }

  features(inputs: Float32Array<ArrayBuffer>, count: number, thinning?: Thinning): Promise<Float32Array<ArrayBuffer>> {
    this.processed += count;
    return this.engine.features(inputs, count, thinning);
  }

  parameters(): Promise<Float32Array<ArrayBuffer>> {
    return this.engine.parameters();
  }

  release(): Promise<void> {
    return this.engine.release();
  }
}

const buffers = countBuffers();
const folder = new URL('../', self.location.href).href;
const objects = new ObjectStore(`${folder}objects/`, null);
const json = async (ref: Ref): Promise<string> => new TextDecoder().decode(await objects.get(ref));
const specOf = async (task: Task): Promise<TaskSpec> => parseJson(await json(task.spec), TaskSpec, 'spec');

interface OpenEngine {
  readonly artifacts: string;
  readonly engine: RecordingEngine;
  readonly layers: string | null;
}

async function run({ tasks, threads, engine: wanted, cycles, placement, ...more }: HarnessCommand): Promise<unknown> {
  const results: unknown[] = [];
  let opened: OpenEngine | null = null;
  if (more.vit) return runVit(objects, more.vit);
  if (more.loseDevice) return loseDevice(objects, tasks[0]!, folder);
  for (const task of tasks) {
    const spec = await specOf(task);
    const manifest = parseManifest(await json(spec.artifacts));
    if (opened === null || opened.artifacts !== spec.artifacts.sha256) {
      await opened?.engine.release();
      const { maker } = await choose(wanted, Object.keys(offered(manifest)), engines());
      const files = await Promise.all(
        [...filesOf(manifest, maker.opens)].map(async ([role, ref]) => [role, await objects.get(ref)] as const),
      );
      if (placement) return findCpuNodes(new Map(files), folder);
      const engine = await maker.open(manifest, new Map(files), { wasmFolder: folder, threads });
      const label = await maker.label({ wasmFolder: folder, threads: 1 });
      const layers = await nameLayers(manifest, filesOf(manifest, maker.opens), label);
      opened = { artifacts: spec.artifacts.sha256, engine: new RecordingEngine(engine), layers };
    }
    const { engine, layers: name }: OpenEngine = opened;
    const kind = taskTypeOf(spec)(manifest.model);
    const shard = kind.decode(await objects.get(task.shard!));
    const base = new Float32Array((await objects.get(spec.base_model)).buffer);
    if (cycles > 0) {
      const first = shard.inputs().slice(0, shard.inputs().length / shard.count);
      return cycle(engine, first, base, spec.learning_rate, cycles);
    }
    engine.batches = [];
    engine.processed = 0;
    const layers = more.reuse && name !== null ? new FrozenLayers(engine, name, deviceFeatures()) : null;
    const { delta, metrics } = await runTask({ task, spec, shard, base, layers }, kind, engine, () => undefined);
    const { batches, processed } = engine;
    results.push({ delta: [...delta], metrics, batches, processed, buffers: buffers() });
  }
  return results;
}

/**
 * Return the losses of many rounds through the functions of onnxruntime-web that used to corrupt its heap
 * (plugins/patch-ort.ts).
 */
async function cycle(
  engine: Engine,
  inputs: Float32Array<ArrayBuffer>,
  base: Float32Array,
  rate: number,
  cycles: number,
): Promise<number[]> {
  const losses: number[] = [];
  for (let parameters = base; losses.length < cycles; parameters = await engine.parameters()) {
    await engine.begin(parameters, rate);
    losses.push(await engine.trainStep(inputs, [0]));
  }
  return losses;
}

if (!servesAsThread()) {
  self.onmessage = (message: MessageEvent<HarnessCommand>) => {
    run(message.data).then(
      (result) => self.postMessage({ result }),
      (error: unknown) => self.postMessage({ error: String(error instanceof Error ? error.stack : error) }),
    );
  };
}
