/**
 * fedbus-client: train a PyTorch model in any web page, alone or in a federated run. Importing it starts nothing.
 *
 * Most people who view a page never train, so the package loads in stages. Code that is needed only after consent
 * belongs in `visit.ts` or in the worker.
 */
export type * from './api';
export { env } from './env';
export { FedbusError } from './errors';
export { Model } from './model';
export { Client, type ClientState, join } from './run_client';
