/** fedbus-client: train a PyTorch model in any web page, alone or in a federated run. Importing it starts nothing. */
export type * from './api';
export { env } from './env';
export { FedbusError } from './errors';
export { Model } from './model';
export { Client, type ClientState, join } from './run_client';
