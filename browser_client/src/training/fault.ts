/** The code of a problem in training, on which pages decide what to do or to advise. */

export interface Fault {
  readonly code: string;
  readonly message: string;
}

/** Every reason about a file that did not arrive has these words, which give its fault the code `files`. */
export const NOT_LOADED = 'did not load';

/** Return a worker's reason for a fault. */
export const asReason = ({ code, message }: Fault): string => `${code}: ${message}`;

/**
 * Return the fault behind a worker's reason, which is "code: message" or a message alone.
 *
 * Only here is that text read: the `error` event of a worker keeps nothing else of an error.
 */
export function faultOf(reason: string): Fault {
  const [, code = 'training', message = ''] = /^(?:([a-z_]+): )?(.*)$/s.exec(reason)!;
  // An engine without its files is reported as unavailable, which would blame the device.
  return { code: message.includes(NOT_LOADED) ? 'files' : code, message };
}
