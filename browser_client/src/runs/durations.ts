/** Formats durations. With simulated devices, a round can take hours of virtual time. */

/** Format seconds in at most two units: "1 h 5 min". */
export function duration(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < 60) return `${whole} s`;
  if (whole < 3_600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  if (whole < 86_400) return `${Math.floor(whole / 3_600)} h ${Math.floor((whole % 3_600) / 60)} min`;
  return `${Math.floor(whole / 86_400)} d ${Math.floor((whole % 86_400) / 3_600)} h`;
}

/** Like `duration`, but in seconds up to two minutes, with one decimal below ten seconds: "9.9 s", "2 min 15 s". */
export function formatSeconds(seconds: number): string {
  return seconds >= 120 ? duration(seconds) : `${seconds.toFixed(seconds >= 10 ? 0 : 1)} s`;
}

/** Format an expected duration, rounded up: "about 40 s", "about 9 min" or "about 1 h 20 min". */
export function about(seconds: number): string {
  const tens = Math.max(1, Math.ceil(seconds / 10));
  if (tens < 9) return `about ${10 * tens} s`;
  const minutes = Math.ceil(seconds / 60);
  if (minutes < 60) return `about ${minutes} min`;
  const rounded = 10 * Math.ceil(minutes / 10);
  const rest = rounded % 60;
  return `about ${Math.floor(rounded / 60)} h${rest === 0 ? '' : ` ${rest} min`}`;
}
