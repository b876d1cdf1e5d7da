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
 * Return the ε of a run with noise, rounded up to three decimals. The run's terms state an ε too, but for a δ of the
 * operator's choice, and a large δ would make it look better. So this function always uses the default δ.
 *
 * `noise` is σ, and `max_participations` is k. `distance` is the sensitivity in clip norms: 1 if an update must be
 * indistinguishable from zeros, and 2 if from any other update.
 */
export function epsilonOf(terms: Pick<Terms, 'noise' | 'max_participations'>, distance: 1 | 2): number {
  const mu = (distance * Math.sqrt(terms.max_participations)) / terms.noise;
  // Substitute x = ε / mu - mu / 2. With the normal density φ and the Mills ratio R, δ = φ(x) (R(x) - R(x + mu)), which
  // avoids the overflow of exp(ε). δ falls as x grows, and is below 1e-18 at x = 9. The solution is above 1 unless ε is
  // below 0.001.
  let low = 1;
  let high = 9;
  while (high - low > 1e-12) {
    const x = (low + high) / 2;
    const density = Math.exp((-x * x) / 2) / Math.sqrt(2 * Math.PI);
    const delta = density * (millsRatio(x) - millsRatio(x + mu));
    if (delta > DEFAULT_DELTA) low = x;
    else high = x;
  }
  // Solve the substitution for ε. The upper end of the interval never understates it.
  return Math.ceil(1000 * mu * (high + mu / 2)) / 1000;
}
