/** Simulates the loss of the GPU during a task. */
import type { ObjectStore } from '../src/objects/store';
import type { Task } from '../src/schemas/generated/protocol';
import { engines } from '../src/training/all_engines';
import { TaskRunner } from '../src/training/runner';
import type { TrainerEvent } from '../src/training/trainer';

/**
 * Run a task with `ort-webgpu` as the page does, and destroy every GPU device after the first step on it. Return the
 * reported engines, each with the reason for its choice, and the last event.
 */
export async function loseDevice(objects: ObjectStore, task: Task, wasmFolder: string): Promise<object> {
  const devices: GPUDevice[] = [];
  const { requestDevice } = GPUAdapter.prototype;
  GPUAdapter.prototype.requestDevice = async function (...args) {
    devices.push(await requestDevice.apply(this, args));
    return devices.at(-1)!;
  };
  const events: TrainerEvent[] = [];
  const options = { engines: engines(), wanted: 'ort-webgpu', wasmFolder, threads: 1, deviceGigabytes: undefined };
  const runner = new TaskRunner(options, objects, (event) => {
    events.push(event);
    if (event.type === 'progress' && event.progress.phase === 'train') {
      devices.splice(0).forEach((device) => device.destroy());
    }
  });
  // The JSON of a task omits an empty state, which the page's client fills in when it reads the message.
  await runner.run('lease', { ...task, state: task.state ?? null });
  const last = events.at(-1)!;
  const reasons = events.filter((event) => event.type === 'ready').map(({ reason }) => reason);
  if (last.type !== 'done') return { reasons, last };
  return { reasons, last: { ...last, delta: [...new Float32Array(last.bytes.buffer)], bytes: null } };
}
