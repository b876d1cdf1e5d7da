/** The events with which `<fedbus-client>` gives its page a result. They need no consent, since nothing is sent. */
import type { Example, Prediction } from '../api';

/** The most probable class of an example that the visitor has entered. */
export interface PredictionDetail extends Prediction {
  readonly example: Example;
  /** The most probable classes, the best first. */
  readonly predictions: readonly Prediction[];
  /** True if the prediction is too uncertain to act on. */
  readonly isGuess: boolean;
}

export interface ChoiceDetail {
  readonly example: Example;
  /** The class that the visitor has confirmed or chosen, by the model's name for it. For a regression, their number. */
  readonly label: string | number;
  /** What the model had said. */
  readonly predicted: Prediction;
}

export interface ResultDetails {
  'fedbus-prediction': PredictionDetail;
  'fedbus-choice': ChoiceDetail;
}
