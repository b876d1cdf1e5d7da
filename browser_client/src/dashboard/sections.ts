/** Spreads the first drawing of a long view over several frames. */
import { useEffect, useState } from 'preact/hooks';

/** Return how many sections of a long view to draw: one more each frame, so that no frame has to draw all of them. */
export function useSections(count: number): number {
  const [drawn, setDrawn] = useState(1);
  useEffect(() => {
    if (drawn >= count) return undefined;
    const frame = requestAnimationFrame(() => setDrawn(drawn + 1));
    return () => cancelAnimationFrame(frame);
  }, [drawn]);
  return drawn;
}
