/** Keeps the newest shared model, and sends its scores. */
import type { ModelPublished } from '../../schemas/generated/events';
import { CONFLICT, DeniedError } from './requests';
import { type RunContext, useApproval } from './run_context';
import type { RunEvents } from './run_events';
import { mayCompute, mayRelease, wishesToSend } from './standing';

export async function keepModel({ objects, memory, study }: RunContext, events: RunEvents): Promise<void> {
  const newest = events.models.at(-1);
  const stored = memory.facts.model;
  if (!newest || (newest.round === stored?.round && newest.model.sha256 === stored.sha256)) return;
  const { round, model, head } = newest;
  const bytes = await objects.get(model, study.run);
  const about = { sites: head?.sites ?? [], unconfirmed: head?.unconfirmed ?? [] };
  await memory.store({ model: { round, sha256: model.sha256, bytes, ...about } });
}

export class Scores {
  /** The model whose scores were posted last. The feed shows that a moment later. */
  #posted: ModelPublished | null = null;

  constructor(private readonly run: RunContext) {}

  /** Score the newest model. The gateway itself excuses the site from those that it has missed. */
  async send(events: RunEvents): Promise<void> {
    const { learner, objects, situation } = this.run;
    const newest = events.models.at(-1);
    if (!newest || newest === this.#posted || events.scored.has(newest.round)) return;
    // Scores need the groups that the first sums form.
    const awaitsGroups = situation.facts.lastSums === null && wishesToSend(situation);
    if (!mayCompute(situation) || awaitsGroups) return;
    const { digest, message } = await learner.scores({ round: newest.round, weights: await objects.get(newest.model) });
    await useApproval(this.run, 'usedModels', digest);
    try {
      if (!(await this.run.post('site/evaluations', message, () => mayRelease(this.run.situation)))) return;
    } catch (error) {
      // After a conflict, the gateway has already recorded the site as absent.
      if (!(error instanceof DeniedError && error.status === CONFLICT)) throw error;
    }
    this.#posted = newest;
  }
}
