/**
 * Computes the ε of differential privacy that a protected run gives one user, at the default δ.
 *
 * k rounds with the noise multiplier σ are one Gaussian mechanism with mu = √k / σ, for which
 * δ(ε) = Φ(mu / 2 - ε / mu) - exp(ε) Φ(-mu / 2 - ε / mu). A bisection inverts this. See
 * agents/core/privacy/accounting.py.
 */
import { DEFAULT_DELTA } from '../schemas/generated/constants';
import type { Terms } from './policy';

/** Return the normal distribution's tail above `x` divided by its density. This continued fraction needs x ≥ 1. */
function millsRatio(x: number): number {
  let rest = x;
  for (let term = 300; term > 0; term--) rest = x + term / rest;
  return 1 / rest;
}

/**
 * Return the ε of a run with noise, rounded up to three decimals. The ε in the terms is for a δ that the operator chose,
 * and a larger δ lowers it.
 *
 * `distance` is that between the updates that must look alike, in clip norms: 1 from zeros, and 2 from any other update.
 */
export function epsilonOf(terms: Pick<Terms, 'noise' | 'max_participations'>, distance: 1 | 2): number {
  const mu = (distance * Math.sqrt(terms.max_participations)) / terms.noise;
  // Search x = ε / mu - mu / 2, for which no term overflows. It is above 1 unless ε is below 0.001.
  let low = 1;
  let high = 9;
  while (high - low > 1e-12) {
    const x = (low + high) / 2;
    const density = Math.exp((-x * x) / 2) / Math.sqrt(2 * Math.PI);
    const delta = density * (millsRatio(x) - millsRatio(x + mu));
    if (delta > DEFAULT_DELTA) low = x;
    else high = x;
  }
  return Math.ceil(1000 * mu * (high + mu / 2)) / 1000;
}
