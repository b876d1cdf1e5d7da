/** The code of a problem in training, on which pages decide what to do or to advise. */

export interface Fault {
  readonly code: string;
  readonly message: string;
}

/**
 * Return the fault behind a worker's reason, which is "code: message" or a message alone.
 *
 * Only here is that text read: the `error` event of a worker keeps nothing else of an error.
 */
export function faultOf(reason: string): Fault {
  const [, code = 'training', message = ''] = /^(?:([a-z_]+): )?(.*)$/s.exec(reason)!;
  // An engine without its files is reported as unavailable, which would blame the device.
  return { code: message.includes('did not load') ? 'files' : code, message };
}
