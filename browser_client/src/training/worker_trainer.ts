/**
 * The page's end of the training worker, whose other end is serve.ts. Training runs in a worker because its steps would
 * block the page's thread.
 */
import { RestartingWorker, type WorkerLike } from './restarting_worker';
import type { Trainer, TrainerCommand, TrainerEvent } from './trainer';

/** Posts commands to the worker. The caller sets `onEvent` and `onCrash` to receive its events and its failure. */
export class WorkerTrainer implements Trainer {
  onEvent: (event: TrainerEvent) => void = () => undefined;
  onCrash: (reason: string) => void = () => undefined;
  readonly #worker: RestartingWorker;

  /** `make` creates the worker, and is called again if the worker's script fails to load. */
  constructor(make: () => WorkerLike) {
    this.#worker = new RestartingWorker(
      make,
      (data) => this.onEvent(data as TrainerEvent),
      (reason) => this.onCrash(reason),
    );
  }

  post(command: TrainerCommand): void {
    this.#worker.post(command);
  }

  end(): void {
    this.#worker.end();
  }
}
