/** The protocol of a tab without its page: the sums are given, and the record is in memory. */
import { Changes } from '../../../src/site/coordinator/changes';
import { Coordinator } from '../../../src/site/coordinator/coordinator';
import type { Learner } from '../../../src/site/coordinator/learner';
import type { Store } from '../../../src/site/coordinator/memory';
import { type Access, randomId } from '../../../src/site/coordinator/requests';
import { identityOf } from '../../../src/site/coordinator/run_events';
import { inWords, type SentEntry } from '../../../src/site/coordinator/sent_log';
import { findSite } from '../../../src/site/coordinator/site_runs';
import { type CoordinatorState, FIRST_STATE, Refusal } from '../../../src/site/coordinator/state';
import { SiteProblem } from '../../../src/site/core';

const WAIT_MS = 60_000;

interface Labels {
  readonly stamp: string;
  /** Base64. Without sums, the photos fill no group. */
  readonly sums: string;
  readonly examples: number;
  readonly arePassing: boolean;
}

/** Return whether a value has all fields of a pattern. */
function matches(value: unknown, pattern: unknown): boolean {
  if (typeof pattern !== 'object' || pattern === null) return value === pattern;
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(pattern).every(([name, part]) => matches(Reflect.get(value, name), part));
}

export class ScriptedTab {
  readonly #changes = new Changes();
  readonly #access: Access;
  readonly #values = new Map<string, unknown>();
  readonly #logs = new Map<string, unknown[]>();
  #coordinator: Coordinator | null = null;
  #state = FIRST_STATE;
  #labels: Labels | null = null;
  #holdsUpdates = false;
  /** Lets the update go on that waits in the log. */
  #release: (() => void) | null = null;

  constructor(
    gateway: string,
    token: string,
    private readonly mostTasks: number,
  ) {
    this.#access = { gateway, token, device: randomId() };
  }

  /** Load the page. An earlier one ends without a word, as it does in a reload. */
  async load(): Promise<void> {
    this.close();
    this.#holdsUpdates = false;
    this.#release = null;
    const onChange = (state: CoordinatorState): void => {
      this.#state = state;
      this.#changes.notify();
    };
    onChange(FIRST_STATE);
    try {
      const site = (this.#values.get('site') as string | undefined) ?? (await findSite(this.#access));
      this.#values.set('site', site);
      const parts = { record: this.#store(), learner: this.#learner(), onChange };
      this.#coordinator = new Coordinator({ ...this.#access, site, ...parts });
      this.#coordinator.start();
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      onChange({ ...FIRST_STATE, refusal: error });
    }
  }

  close = (): void => this.#coordinator?.close();
  approve = () => this.#coordinator!.approve();
  send = () => this.#coordinator!.send();
  withdraw = () => this.#coordinator!.withdraw();
  declareOtherPhotos = () => this.#coordinator!.declareOtherPhotos();
  clearStorage = (): void => this.#values.clear();
  sent = async () => (await this.#coordinator!.sent()).map((entry: SentEntry) => ({ ...entry, ...inWords(entry) }));

  label(labels: Labels): void {
    this.#labels = labels;
    this.#showPhotos();
  }

  /** Stop each update at the last moment before it leaves, or let them go on. */
  holdUpdates(holds: boolean): void {
    this.#holdsUpdates = holds;
    if (!holds) this.#release?.();
  }

  /** Wait for a state, and return it without its large parts. */
  async until(pattern: object): Promise<object> {
    const timeout = AbortSignal.timeout(WAIT_MS);
    timeout.onabort = () => this.#changes.notify();
    for (;;) {
      const { study, model, refusal } = this.#state;
      const state = {
        ...this.#state,
        study: study?.run ?? null,
        model: model && { ...model, bytes: model.bytes.length },
        refusal: refusal && { kind: refusal.kind, message: refusal.message },
        isHeld: this.#release !== null,
      };
      if (matches(state, pattern)) return state;
      if (timeout.aborted) throw new Error(`${JSON.stringify(state)} is not ${JSON.stringify(pattern)}`);
      await this.#changes.next;
    }
  }

  #showPhotos(): void {
    const labels = this.#labels;
    if (labels) this.#coordinator?.photosAre({ ...labels, areEnough: labels.sums !== '' });
  }

  #learner(): Learner {
    return {
      open: async ({ id, run }) => {
        if (run.startsWith('unfit')) throw new SiteProblem({ problem: 'unfit_data', message: 'it is too large' });
        this.#showPhotos();
        return { digest: id, most_tasks: this.mostTasks, most_models: 100 };
      },
      admit: async (task) => identityOf(task),
      sums: async () => {
        const { sums, examples, stamp } = this.#labels!;
        return { sums: new BigInt64Array(Uint8Array.from(Buffer.from(sums, 'base64')).buffer), examples, stamp };
      },
      scores: async ({ round, weights }) => {
        const { run, site } = this.#state.study!;
        const model = Buffer.from(await crypto.subtle.digest('SHA-256', weights)).toString('hex');
        const event = { run, round, user: site, model, problem: 'few_labels' };
        return { digest: `${round} ${model}`, message: JSON.stringify({ event }) };
      },
    };
  }

  #store(): Store {
    const values = this.#values;
    const read = async <T>(key: string): Promise<T | null> => structuredClone((values.get(key) as T) ?? null);
    return {
      kept: read,
      keep: async (name, value) => void values.set(name, structuredClone(value)),
      run: <_, Sent>(start: string) => ({
        get: (name) => read(`${start} ${name}`),
        sent: async () => (this.#logs.get(start) ?? []) as Sent[],
        set: async (facts, { sent } = {}) => {
          for (const [name, value] of Object.entries(facts)) values.set(`${start} ${name}`, structuredClone(value));
          if (sent === undefined) return;
          this.#logs.set(start, [...(this.#logs.get(start) ?? []), sent]);
          if (this.#holdsUpdates && matches(sent, { message: { type: 'update' } })) await this.#held();
        },
      }),
    };
  }

  #held(): Promise<void> {
    return new Promise((resolve) => {
      this.#release = resolve;
      this.#changes.notify();
    });
  }
}
