/** The state that `<fedbus-client model="…">` reports to its page, while a visitor trains that model on the device. */
import type { FedbusError, Prediction } from '../client';

export interface ModelState {
  /** `idle` lasts until the visitor does something. `failed` means that the model did not load. */
  readonly phase: 'idle' | 'loading' | 'ready' | 'training' | 'trained' | 'failed';
  /** The number of examples of each class. */
  readonly examples: Readonly<Record<string, number>>;
  /** The completed part of the download or training, from 0 to 1, and the mean loss of the latest epoch. */
  readonly share: number;
  readonly loss: number | null;
  /** The predictions for the example on which the visitor has last tried the model, the most probable class first. */
  readonly predictions: readonly Prediction[];
  readonly error: FedbusError | null;
}
