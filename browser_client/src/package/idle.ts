/** The state of a client that has not started. The element has it too, before it has a client. */
import type { ClientState } from './run_client';

export const IDLE: ClientState = Object.freeze({
  phase: 'idle',
  run: null,
  round: null,
  share: 0,
  loss: null,
  own: false,
  updates: 0,
  engine: '',
  visitor: null,
  error: null,
});
