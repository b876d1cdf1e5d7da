/** The state of a `Client` that has not started. `<fedbus-client>` also reports it before it has created a client. */
import type { StateWith } from './api';
import type { FedbusError } from './errors';

export const IDLE: StateWith<FedbusError> = Object.freeze({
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
