/**
 * Follows the gateway while it prepares uploaded data for a run. To prepare them, it reads the files with the person's
 * options, summarises them, and builds a model.
 *
 * An upload's phase goes from `uploading` through `waiting` (for its turn) and `preparing` to `over`. `over` only means
 * that no preparation is in progress. `is_prepared` says that the summary exists. New options lead back to `waiting`.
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
  /** Why the last request failed, or empty. A problem with the data themselves is in `state.problem` instead. */
  readonly problem: string;
  /** Prepare the data again with these options. */
  readonly prepare: (options: Options) => void;
}

/**
 * Load the state of the upload with this id, and poll it while the gateway is preparing the data. Nothing is loaded for
 * an empty id, or while this tab is still sending the files.
 */
export function usePreparedData(id: string): PreparedData {
  const { api, dataUpload } = useModel();
  const [state, setState] = useState<DataState | null>(null);
  const [summary, setSummary] = useState<DataSummary | null>(null);
  const [problem, setProblem] = useState('');
  /** Increasing this number restarts the effect below, which polls the gateway. */
  const [restarts, setRestarts] = useState(0);
  /** An interrupted preparation is started again only once. */
  const wasResumed = useRef(false);
  /** Counts the calls of `prepare`, so that a poll can tell whether the options have changed while it waited. */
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
        setRestarts((count) => count + 1);
      },
      (error: unknown) => {
        setProblem(messageOf(error));
        // After a lost connection, the request may or may not have arrived. Polling finds out the gateway's state.
        if (isLost(error)) setRestarts((count) => count + 1);
      },
    );
  };

  useEffect(() => {
    if (id === '' || api === null || isSending) return undefined;
    // The cleanup clears `isCurrent`, so that late responses to this run of the effect are ignored.
    let isCurrent = true;
    let timer = 0;
    let isSummaryLoaded = false;
    const load = async (): Promise<void> => {
      const preparationsBefore = preparations.current;
      const next = await api.get(`data/${id}`, dataState);
      const needsSummary = next.is_prepared && !isSummaryLoaded;
      const nextSummary = needsSummary ? await api.get(`data/${id}/summary`, DataSummary) : null;
      // A response from before the latest call of `prepare` would bring the old options back.
      if (!isCurrent || preparationsBefore !== preparations.current) return;
      setState(next);
      setProblem('');
      if (nextSummary !== null) {
        setSummary(nextSummary);
        isSummaryLoaded = true;
      }
      // A preparation ends with a model or with a problem, unless the gateway was restarted in the middle of it.
      const wasInterrupted = next.phase === 'over' && next.model === null && next.problem === null;
      if (next.phase === 'waiting' || next.phase === 'preparing') timer = window.setTimeout(poll, POLL_MS);
      else if (wasInterrupted && !wasResumed.current) {
        wasResumed.current = true;
        prepare(next.options);
      }
    };
    const poll = (): void => {
      load().catch((error: unknown) => {
        if (!isCurrent) return;
        setProblem(messageOf(error));
        if (isLost(error)) timer = window.setTimeout(poll, RETRY_MS);
      });
    };
    poll();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [id, restarts, isSending]);
  return { state, summary, problem, prepare };
}
