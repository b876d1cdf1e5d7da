/**
 * The page that browser tests control. It passes a command to the harness worker and returns the response, or renders
 * parts of the dashboard.
 */
import { render } from 'preact';
import '../src/dashboard/style.css';
import { App } from '../src/dashboard/app';
import { ModelContext } from '../src/dashboard/context';
import { type GatewayLink, Model } from '../src/dashboard/model';
import { TaskPanel } from '../src/dashboard/parts/task_panel';
import type { ClientView } from '../src/gateway/client';
import { deviceFeatures } from '../src/objects/feature_cache';
import type { Python, PythonOptions } from '../src/site/python/python';
import { pageDemands } from '../src/tab/demands';
import type { Participation } from '../src/tab/participation';
import { type Target, toImages } from '../src/training/image_files';
import type { HarnessCommand } from './worker';

declare global {
  interface Window {
    /** Return the worker's result as JSON, or throw its error. */
    harness: (command: HarnessCommand) => Promise<string>;
    /** Start Python as the page of a site does. */
    startPython: (options: PythonOptions) => Promise<Python>;
    /** Render the task panel of the dashboard for this state of a client. */
    show: (view: ClientView) => void;
    /** Download an image file and return its pixels in the format that a model takes. */
    squared: (address: string, target: Target) => Promise<number[]>;
    /**
     * Keep numbers under these names in the browser, which offers a quota of bytes to the page. Then return the numbers
     * that are there under the names in `get`.
     */
    keep: (put: Readonly<Record<string, number[]>>, get: string[], quota?: number) => Promise<(number[] | null)[]>;
    /** Load the functions that pass photos, and add an input for a folder. */
    passing: () => Promise<object>;
    /** Render the dashboard with this connection to a gateway, and with this tab as a client. */
    showPage: (link: GatewayLink, participation: Participation | null) => void;
  }
}

window.harness = (command) =>
  new Promise((resolve, reject) => {
    const worker = new Worker(new URL('./worker.ts', import.meta.url), { type: 'module' });
    worker.onmessage = (message: MessageEvent<{ result?: unknown; error?: string }>) => {
      worker.terminate();
      if (message.data.error !== undefined) reject(new Error(message.data.error));
      else resolve(JSON.stringify(message.data.result));
    };
    worker.onerror = (event) => reject(new Error(event.message));
    worker.postMessage(command);
  });

window.startPython = async (options) => (await import('../src/site/python/start')).startPython(options);

window.show = (view) => {
  render(
    <ModelContext.Provider value={new Model(null, () => {})}>
      <TaskPanel view={view} held={view.shown!} isIdle={false} />
    </ModelContext.Provider>,
    document.body,
  );
};

const fails = (): Promise<never> => Promise.reject(new Error('the harness cannot load the client'));

window.showPage = (link, participation) => {
  const loaders = { load: fails, loadOwnPage: fails, loadConsent: fails };
  const tab = { participation, name: '', isolated: true, demands: pageDemands(), ...loaders };
  const model = new Model(
    null,
    () => {},
    () => tab,
  );
  model.link = link;
  render(<App model={model} />, document.body);
};

window.squared = async (address, target) => {
  const file = await (await fetch(address)).blob();
  return [...(await toImages([file], target, false)).data];
};

window.passing = () => import('./pass');

window.keep = async (put, get, quota) => {
  const results = await deviceFeatures(async () => (quota === undefined ? {} : { quota }));
  await results.put(Object.entries(put).map(([name, values]) => ({ name, values: Float32Array.from(values) })));
  return (await results.get(get)).map((values) => values && [...values]);
};

document.body.dataset.isolated = String(crossOriginIsolated);
