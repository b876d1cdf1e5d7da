/**
 * Lets a page interrupt long work in its worker. Between two steps, the work awaits `yieldToEvents`, and throws
 * `Interrupted` if a message has asked for that in the meantime.
 */

/** The page does not want the running work any more. The engine has not failed. */
export class Interrupted extends Error {}

/**
 * Let the worker handle its messages. Awaiting the training engine alone never returns to the event loop. A message to
 * itself does, without the minimum delay of `setTimeout`.
 */
export function yieldToEvents(): Promise<void> {
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => {
      port1.close();
      resolve();
    };
    port2.postMessage(null);
  });
}
