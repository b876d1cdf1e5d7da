/** Formats durations. With simulated devices, a round can take hours of virtual time. */

/** Units of time, in seconds. */
export const MINUTE = 60;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

/** Format seconds in at most two units: "1 h 5 min". */
export function duration(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  if (whole < MINUTE) return `${whole} s`;
  if (whole < HOUR) return `${Math.floor(whole / MINUTE)} min ${whole % MINUTE} s`;
  if (whole < DAY) return `${Math.floor(whole / HOUR)} h ${Math.floor((whole % HOUR) / MINUTE)} min`;
  return `${Math.floor(whole / DAY)} d ${Math.floor((whole % DAY) / HOUR)} h`;
}

/** Like `duration`, but in seconds up to two minutes, with one decimal below ten seconds: "9.9 s", "2 min 15 s". */
export function formatSeconds(seconds: number): string {
  if (seconds >= 2 * MINUTE) return duration(seconds);
  const decimals = seconds >= 10 ? 0 : 1;
  return `${seconds.toFixed(decimals)} s`;
}

/** Format an expected duration, rounded up: "about 40 s", "about 9 min" or "about 1 h 20 min". */
export function about(seconds: number): string {
  const roundedSeconds = 10 * Math.max(1, Math.ceil(seconds / 10));
  if (roundedSeconds < 1.5 * MINUTE) return `about ${roundedSeconds} s`;
  const minutes = Math.ceil(seconds / 60);
  if (minutes < 60) return `about ${minutes} min`;
  const roundedMinutes = 10 * Math.ceil(minutes / 10);
  const rest = roundedMinutes % 60;
  return `about ${Math.floor(roundedMinutes / 60)} h${rest === 0 ? '' : ` ${rest} min`}`;
}
