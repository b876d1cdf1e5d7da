/**
 * Follows the gateway while it prepares uploaded data for a run. To prepare them, it reads the files with the person's
 * options, summarises them, and builds a model.
 */

import { useEffect, useRef, useState } from 'preact/hooks';
import { DataSummary } from '../../schemas/generated/uploads';
import { messageOf } from '../../training/engine';
import { useModel } from '../context';
import { isLost } from '../loading';
import { dataState, type DataState, type Options } from './upload';

/** Milliseconds between requests for the progress of a preparation. */
const POLL_MS = 400;
/** Milliseconds until the next request if the gateway cannot be reached. */
const RETRY_MS = 3_000;

export interface PreparedData {
  /** Null until the gateway has answered. */
  readonly state: DataState | null;
  /** Null until the data are prepared. While they are prepared again, this is the earlier summary. */
  readonly summary: DataSummary | null;
  /** Why the gateway did not answer, such as that the data were deleted. */
  readonly problem: string;
  /** Prepare the data again with these options. */
  readonly prepare: (options: Options) => void;
}

/** Load the state of the data with this id, and load it again while the gateway is preparing them. */
export function usePreparedData(id: string): PreparedData {
  const { api, dataUpload } = useModel();
  const [state, setState] = useState<DataState | null>(null);
  const [summary, setSummary] = useState<DataSummary | null>(null);
  const [problem, setProblem] = useState('');
  /** Changes with each preparation, which starts the effect below again. */
  const [attempt, setAttempt] = useState(0);
  const wasResumed = useRef(false);
  /** Number of calls of `prepare`. */
  const preparations = useRef(0);
  const isSending = dataUpload.id === id && dataUpload.isSending;

  const prepare = (options: Options): void => {
    preparations.current += 1;
    // Show the new options at once, so that the next change starts from them.
    const now = { options, phase: 'waiting', is_prepared: false, problem: null, model: null } as const;
    setState((before) => before && { ...before, ...now });
    api!.post(`data/${id}/prepare`, { options }, dataState).then(
      (next) => {
        setState(next);
        setAttempt((count) => count + 1);
      },
      (error: unknown) => {
        setProblem(messageOf(error));
        // Load the gateway's state as soon as it can be reached.
        if (isLost(error)) setAttempt((count) => count + 1);
      },
    );
  };

  useEffect(() => {
    if (id === '' || api === null || isSending) return undefined;
    let isCurrent = true;
    let timer = 0;
    let isSummaryLoaded = false;
    const load = async (): Promise<void> => {
      const preparationsBefore = preparations.current;
      const next = await api.get(`data/${id}`, dataState);
      const needsSummary = next.is_prepared && !isSummaryLoaded;
      const nextSummary = needsSummary ? await api.get(`data/${id}/summary`, DataSummary) : null;
      // An answer with the options before the latest change would undo it.
      if (!isCurrent || preparationsBefore !== preparations.current) return;
      setState(next);
      setProblem('');
      if (nextSummary !== null) {
        setSummary(nextSummary);
        isSummaryLoaded = true;
      }
      const wasInterrupted = next.phase === 'over' && next.model === null && next.problem === null;
      if (next.phase === 'waiting' || next.phase === 'preparing') timer = window.setTimeout(run, POLL_MS);
      else if (wasInterrupted && !wasResumed.current) {
        // The gateway was restarted during the preparation.
        wasResumed.current = true;
        prepare(next.options);
      }
    };
    const run = (): void => {
      load().catch((error: unknown) => {
        if (!isCurrent) return;
        setProblem(messageOf(error));
        if (isLost(error)) timer = window.setTimeout(run, RETRY_MS);
      });
    };
    run();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [id, attempt, isSending]);
  return { state, summary, problem, prepare };
}
