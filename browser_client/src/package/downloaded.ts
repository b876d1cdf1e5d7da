/**
 * Records what `Model.shared` has loaded in this page to predict with a run's current model. A `Client`, which trains
 * for the same run, can then use it too.
 */
import type { WorkerCalls } from './calls';
import type { RunSource } from './worker/messages';

/**
 * The digests of the manifests whose model files are downloaded. A client may open these models before the page's
 * visitor has agreed to anything, because that needs no large download.
 */
export const downloadedArtifacts = new Set<string>();

/**
 * The workers that have a run's model open, each with that run. A client borrows one to convert the visitor's examples,
 * because a new worker takes seconds to open a large tokenizer, and the visitor may leave in the meantime. `Model`
 * removes its worker when it starts to train or is closed.
 */
export const readyWorkers = new Map<WorkerCalls, RunSource>();
