/** The worker in which Python runs. */
import { answerer, loadInterpreter } from './interpreter.ts';
import type { Call, Failure, FromWorker, Reply, Start } from './messages.ts';

function send(message: FromWorker): void {
  postMessage(message, { transfer: 'answer' in message ? [...message.answer.buffers] : [] });
}

/** Return a handler of errors that tells the page. The page then ends this worker. */
function failing(failure: Failure): (error: unknown) => Promise<never> {
  return (error) => {
    send({ failure, detail: String(error) });
    return new Promise(() => {});
  };
}

/** Report the progress and the failures of loading. Pyodide would only log a failure, and then wait for ever. */
function watchLoading(): void {
  const plainFetch = fetch;
  let fetchedBytes = 0;
  async function count(response: Response): Promise<void> {
    const reader = response.body!.getReader();
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      fetchedBytes += part.value.length;
      send({ fetchedBytes });
    }
  }
  async function watched(...request: Parameters<typeof fetch>): Promise<Response> {
    const response = await plainFetch(...request);
    if (!response.ok) throw new Error(`${new URL(response.url).pathname} has the status ${response.status}`);
    await count(response.clone());
    // Browsers keep compiled code only for the original response.
    return response;
  }
  globalThis.fetch = (...request) => watched(...request).catch(failing('download'));
  const instantiate = WebAssembly.instantiateStreaming;
  WebAssembly.instantiateStreaming = (...parts) => instantiate(...parts).catch(failing('start'));
}

async function bytesAt(url: string): Promise<Uint8Array<ArrayBuffer>> {
  const response = await fetch(url);
  return new Uint8Array(await response.arrayBuffer());
}

async function start({ folder, modules }: Start): Promise<(call: Call) => Reply> {
  watchLoading();
  const parts = { folder, read: (name: string) => bytesAt(folder + name), modules: bytesAt(modules) };
  const script = (name: string) => import(/* @vite-ignore */ folder + name).catch(failing('download'));
  const [{ loadPyodide }] = await Promise.all([script('pyodide.mjs'), script('pyodide.asm.mjs')]);
  const answer = answerer(await loadInterpreter({ load: loadPyodide, ...parts }));
  send({ isReady: true });
  return answer;
}

onmessage = (first: MessageEvent<Start>) => {
  const started = start(first.data).catch(failing('start'));
  onmessage = ({ data }: MessageEvent<Call>) => started.then((answer) => send(answer(data)));
};
