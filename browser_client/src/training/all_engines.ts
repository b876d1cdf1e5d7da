/** The engines of the dashboard: one for each module in `engines/`. */
import { byPreference, type Engines } from './choice';
import type { EngineMaker } from './engine';

export const engines = (): Engines =>
  byPreference(import.meta.glob<EngineMaker>('./engines/*.ts', { eager: true, import: 'ENGINE' }));
