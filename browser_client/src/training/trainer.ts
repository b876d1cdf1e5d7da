/**
 * The protocol between a page and its training worker: the page posts commands, and the worker answers with events.
 * Both name a task by its lease.
 */
import type { Policy, Terms } from '../privacy/policy';
import type { Ref, Task, TaskSpec, UpdateMetrics } from '../schemas/generated/protocol';
import type { EngineOptions } from './engine';
import type { Exhibit } from './kind';
import type { Guess } from './logits';
import type { OwnExamples } from './own_examples';
import type { TaskProgress } from './task';

/** How a worker computes, and how much it stores on the device. */
export interface EngineSettings extends EngineOptions {
  /** The name of the requested engine, or empty. */
  readonly engine: string;
  /** The engines with which a page has crashed in this tab, from crashes.ts. The worker starts none of them. */
  readonly crashed?: readonly string[];
  /** Limit for the downloads that the device keeps. With 0, it keeps no results of frozen layers either. */
  readonly cacheBytes?: number;
  /** True if the command `measure` leaves the speed unknown, and so takes no time. */
  readonly skipsMeasuring?: boolean;
}

export interface TrainerSettings extends EngineSettings {
  /** URL of the gateway's folder with objects. It ends in a slash. */
  readonly objectsFolder: string;
  readonly token: string;
  /** True if the tab only trains, and shows no examples. */
  readonly headless?: boolean;
}

export type TrainerCommand =
  /** Configure the worker. This must be the first command. */
  | { readonly type: 'settings'; readonly settings: TrainerSettings }
  /** Refuse the runs that protect updates less than this policy demands. */
  | { readonly type: 'policy'; readonly policy: Policy }
  /** Load the engine and measure its speed. */
  | { readonly type: 'measure' }
  /** Open a model ahead of its first task. */
  | { readonly type: 'open'; readonly artifacts: Ref }
  /** Download the data of a task, while another one may be training. */
  | { readonly type: 'prepare'; readonly lease: string; readonly task: Task }
  /** Train a task. It ends with one of the events `done`, `dropped`, `refused` and `failed`. */
  | { readonly type: 'run'; readonly lease: string; readonly task: Task }
  /** Abandon the task if it is running. */
  | { readonly type: 'drop'; readonly lease: string }
  /** Train on this person's own examples once in each round. Null ends this. */
  | { readonly type: 'own'; readonly examples: OwnExamples | null }
  /**
   * Predict the `top` classes of the examples in a shard with the model of a round. Null stands for the shard of the
   * latest command `own`. The reply has the same `id`.
   */
  | {
      readonly type: 'guess';
      readonly id: number;
      /** If several commands of one series are waiting, only the newest gets a reply. */
      readonly series?: number;
      /** The round's `TaskSpec`, which names the base model that the round starts from. */
      readonly spec: Ref;
      readonly shard: Uint8Array<ArrayBuffer> | null;
      readonly top?: number;
      /** Weights to use instead of that base model. They are needed for a run's last model, which starts no round. */
      readonly model?: Ref | undefined;
    };

/** What the dashboard shows of a task whose data are loaded. */
export interface TaskContents {
  readonly exhibit: Exhibit;
  /** The model's `tokenizer.json`, if it has one. */
  readonly tokenizer: Ref | null;
  readonly classes: readonly string[];
  /** Whether the task trains on all labelled examples, or only on the misclassified ones. */
  readonly select: TaskSpec['select'];
  /** The task type. */
  readonly kind: string;
  /** True if the task trains on the person's own examples. The gateway then receives neither losses nor predictions. */
  readonly own: boolean;
  /** The verified terms of a protected run, or null. */
  readonly terms: Terms | null;
}

export type TrainerEvent =
  /** The engine and why it was chosen. Sent at the start, after measuring, and when an engine has opened a model. */
  | { readonly type: 'ready'; readonly engine: string; readonly reason: string }
  /**
   * The speed of the engine in GFLOP/s, or null if unknown. `threaded` is true if other numbers of threads should be
   * measured, too. `reason` is the measurement as text.
   */
  | {
      readonly type: 'measured';
      readonly speed: number | null;
      readonly threaded: boolean;
      readonly reason: string;
    }
  /** No engine can train in this browser. */
  | { readonly type: 'unable'; readonly reason: string }
  /** `loaded` bytes of the file `ref` have arrived. The download is complete when they reach `ref.size`. */
  | { readonly type: 'download'; readonly ref: Ref; readonly loaded: number }
  /** A task's data are loaded, and the work on it begins. */
  | ({ readonly type: 'started'; readonly lease: string } & TaskContents)
  /** Answers the command `guess` with the most probable classes of each example, the best first. */
  | { readonly type: 'guessed'; readonly id: number; readonly guesses: readonly (readonly Guess[])[] }
  /** The person's examples are not used for their run any more. */
  | { readonly type: 'own.unused'; readonly reason: string }
  /** Confirms the command `policy`. All following events are based on the new policy. */
  | { readonly type: 'policy' }
  /** The command `guess` has failed. */
  | { readonly type: 'no.guess'; readonly reason: string }
  /** A task has advanced. `predictions` has the class index of each example that the model has predicted so far. */
  | {
      readonly type: 'progress';
      readonly lease: string;
      readonly progress: TaskProgress;
      readonly predictions: readonly number[];
    }
  /** A task is complete. `bytes` is its encoded or masked update, ready for the upload, and `sha256` their digest. */
  | {
      readonly type: 'done';
      readonly lease: string;
      readonly bytes: Uint8Array<ArrayBuffer>;
      readonly sha256: string;
      readonly metrics: UpdateMetrics;
      /** Only in a protected run. */
      readonly seals?: readonly string[];
    }
  /** The running task has stopped without an update, because of the command `drop`. */
  | { readonly type: 'dropped'; readonly lease: string }
  /** The tab refuses the task's whole run, for example because it protects updates less than the policy demands. */
  | { readonly type: 'refused'; readonly lease: string; readonly reason: string }
  /**
   * An error has ended the task. In a protected run (`isMasked`), the reason must stay on this device, since it could
   * reveal the examples.
   */
  | { readonly type: 'failed'; readonly lease: string; readonly reason: string; readonly isMasked?: boolean };

/** Runs tasks one after another and reports their progress. */
export interface Trainer {
  onEvent: (event: TrainerEvent) => void;
  /** Called when the trainer has stopped because of an error. No events follow. */
  onCrash: (reason: string) => void;
  post(command: TrainerCommand): void;
  /** Stop the trainer immediately. No events follow. */
  end(): void;
}
