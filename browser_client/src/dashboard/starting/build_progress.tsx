/** Follows the gateway while it builds the model of a requested run, and starts that run. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { GatewayApi } from '../../gateway/api';
import { type Checked, literal, record, text } from '../../schemas/checks';
import { messageOf } from '../../training/engine';
import { isLost } from '../loading';

const Progress = record({ phase: literal('building', 'starting', 'started', 'failed'), detail: text() });
type Progress = Checked<typeof Progress>;
const POLL_MS = 700;

export const Working = ({ text }: { text: string }): JSX.Element => (
  <p role="status">
    {text} …<progress aria-label={text} />
  </p>
);

/** Poll the gateway until the run has started or failed. `path` is the one to which its form was posted. */
export function useProgress(api: GatewayApi, path: string, run: string): Progress {
  const [progress, setProgress] = useState<Progress>({ phase: 'building', detail: '' });
  useEffect(() => {
    if (progress.phase === 'started' || progress.phase === 'failed') return undefined;
    // The effect runs again whenever `progress` is a new object. After a lost connection, a copy therefore keeps the
    // polling alive. The dashboard shows its own banner for that error.
    const afterError = (error: unknown): Progress =>
      isLost(error) ? { ...progress } : { phase: 'failed', detail: messageOf(error) };
    const ask = () =>
      api
        .get(`${path}/${encodeURIComponent(run)}`, Progress)
        .catch(afterError)
        .then(setProgress);
    const timer = setTimeout(ask, POLL_MS);
    return () => clearTimeout(timer);
  }, [progress]);
  return progress;
}
