/**
 * Estimation of a number from vectors. Its classes are levels of the target, and the model's largest output belongs
 * to the level next to its estimate. So a client handles them as it does for the classification of vectors.
 */
export { openKind } from './vectors';
