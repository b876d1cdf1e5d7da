/**
 * The page's end of the training worker, whose other end is serve.ts. A training step would block the page's thread.
 */
import { RestartingWorker, type WorkerLike } from './restarting_worker';
import type { Trainer, TrainerCommand, TrainerEvent } from './trainer';

export class WorkerTrainer implements Trainer {
  onEvent: (event: TrainerEvent) => void = () => undefined;
  onCrash: (reason: string) => void = () => undefined;
  readonly #worker: RestartingWorker;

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
