/** Records what `Model.shared` has loaded in this page, so that a `Client` of the same run can use it too. */
import type { WorkerCalls } from './calls';
import type { RunSource } from './worker/messages';

/**
 * The digests of the loaded artifacts. A client may open those before the visitor has agreed to anything, because that
 * needs no large download.
 */
export const downloadedArtifacts = new Set<string>();

/**
 * The workers of shared models that can convert a visitor's answers. A new worker takes seconds to open a large
 * tokenizer, and the visitor may leave in the meantime.
 */
export const readyWorkers = new Map<WorkerCalls, RunSource>();
