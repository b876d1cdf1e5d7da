/** What the duties of a followed run share. */
import type { ObjectStore } from '../../objects/store';
import type { Learner } from './learner';
import type { Memory } from './memory';
import type { Situation } from './standing';
import type { Study } from './state';

export interface RunContext {
  readonly study: Study;
  readonly learner: Learner;
  readonly objects: ObjectStore;
  readonly memory: Memory;
  /** The owner can withdraw at any moment, so read it again after each `await`. */
  readonly situation: Situation;
  /** Log and post a message, unless `mayLeave` turns false before. Return whether it was posted. */
  post(path: string, body: string, mayLeave: () => boolean): Promise<boolean>;
}

/** Count a task or a model against the approval. A repeated one counts once. Throws if the approval is used up. */
export async function useApproval(run: RunContext, kind: 'usedTasks' | 'usedModels', digest: string): Promise<void> {
  const { facts, scope } = run.situation;
  if (facts[kind].includes(digest)) return;
  const most = kind === 'usedTasks' ? scope.most_tasks : scope.most_models;
  if (facts[kind].length < most) return run.memory.store({ [kind]: [...facts[kind], digest] });
  // A withdrawal must stay one.
  const decision = facts.decision?.isApproved ? null : facts.decision;
  // This can be harmless: a coordinator that was restored from a backup repeats rounds.
  await run.memory.store({ decision, wish: null, usedTasks: [], usedModels: [] });
  throw new Error('The coordinator asks for more rounds than you have approved. Approve again if you want to go on.');
}
