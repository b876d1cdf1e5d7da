/**
 * Decides which model a run with visitors gives to the web pages that embed it.
 *
 * Pages get the newest model, unless the server has held-out examples (`has_held_out`). Then a new model is withheld
 * (`held_back`) until it is evaluated, and permanently if it is clearly worse than the best one that pages have had.
 * Training continues from the newest model, so that a run can recover. To "share" a model is to give it to the pages.
 *
 * The operator overrules the scores by going back to any model, or by taking out the answers of some rounds or
 * visitors. Later models are then compared with the operator's choice. Mirrors agents/core/views/model_choice.py.
 */
import type { HeadCounts, Removal } from '../schemas/generated/events';
import { decidingCriterion, lowestMerit } from './clearly_worse';
import { merit } from './criterion';
import type { DataOf, KnownEvent } from './entry';

interface RoundModel {
  /** The round whose model it continues. */
  readonly parent: number;
  /**
   * Null for a model that is trained in gradient steps. Otherwise the head is solved from the class sums of all rounds.
   * The server can then take a round out of the model by subtracting that round's sums, but only for rounds from
   * `head.first_removable` on.
   */
  readonly head: HeadCounts | null;
}

/** The models of one run. Each is named by its round. */
export class ModelChoice {
  /** The round whose model pages get. */
  round = 0;
  /** The round from whose model training continues. */
  newest = 0;
  readonly models = new Map<number, RoundModel>();
  /** The rounds whose models pages have had. */
  readonly shared = new Set([0]);
  /** Why pages have not got a round's model. `failed` means that its evaluation has failed. */
  readonly held_back = new Map<number, 'unevaluated' | 'failed' | 'worse'>();
  /** For each round that starts from a model of the operator's choice, the round of that model. */
  readonly went_back = new Map<number, number>();
  /** The rounds that only take answers out, and what each takes out. */
  readonly taken_out = new Map<number, Removal>();
  readonly #waitsForScores: boolean;
  /** The latest round that has made each model, by its digest. */
  readonly #madeIn = new Map<string, number>();
  /** The rounds that the operator has requested with a model to start from. */
  readonly #requested = new Set<number>();
  /** The `merit` of each evaluated model. */
  readonly #merits = new Map<number, number>();
  /** The latest planned round, and the latest one that has ended. */
  #planned = 0;
  #ended = 0;
  /**
   * A late score of this round or an earlier one no longer changes what pages get. For example, if round 5 is shared
   * before the score of round 4 arrives, pages must not fall back to round 4. This number never decreases.
   */
  #decided = 0;
  /**
   * The round with whose model new ones are compared: the best one shared since the operator last intervened. Comparing
   * with the latest shared model instead would let many small losses add up.
   */
  #best = 0;

  constructor({ base_model, config, head }: DataOf<'fedbus.run.started'>) {
    this.models.set(0, { parent: 0, head });
    this.#madeIn.set(base_model.sha256, 0);
    this.#waitsForScores = config.visitors?.has_held_out ?? false;
  }

  /** The round that is planned and has not ended. */
  get open(): number | null {
    return this.#planned > this.#ended ? this.#planned : null;
  }

  /**
   * Apply the run's next event. A round is requested (`started`) and `planned`, and ends when it has `failed` or its
   * model is `published`. Its evaluation can arrive during later rounds. Repeated or late events are ignored.
   */
  fold({ type, data }: KnownEvent): void {
    if (type === 'fedbus.round.started' && data.base_model) {
      // A request for a round names a model only if the operator has chosen one.
      this.#requested.add(data.round);
    } else if (type === 'fedbus.round.planned' && data.round > Math.max(this.#planned, this.#ended)) {
      this.#foldPlanned(data);
    } else if (type === 'fedbus.round.failed') {
      // The round has made no model, so pages and training keep theirs.
      this.#ended = Math.max(this.#ended, data.round);
    } else if (type === 'fedbus.model.published' && data.round > this.#ended) {
      this.#foldModel(data);
    } else if (type === 'fedbus.model.evaluated') {
      this.#foldScore(data);
    } else if (type === 'fedbus.evaluation.failed' && this.held_back.get(data.round) === 'unevaluated') {
      // The model stays withheld, because nothing shows that it is good enough.
      this.held_back.set(data.round, 'failed');
    } else if (type === 'fedbus.run.finished') {
      // After the end of the run, no late model or score changes the choice.
      this.#ended = this.#decided = Infinity;
    }
  }

  /** Return the rounds that can be taken out of the newest model, each with the visitors that are out already. */
  removable(): Map<number, ReadonlySet<string>> {
    const rounds = new Map<number, ReadonlySet<string>>();
    const { head } = this.models.get(this.newest)!;
    if (head === null) return rounds;
    const first = Math.max(1, head.first_removable);
    const goneRounds = new Set<number>();
    let goneVisitors = new Set<string>();
    // Walk from the newest model to its ancestors, so that a removal applies only to the rounds before it.
    for (let round = this.newest; round >= first; round = this.models.get(round)!.parent) {
      const removal = this.taken_out.get(round);
      if (removal) {
        for (const gone of removal.rounds) goneRounds.add(gone);
        // Make a new set, because the later rounds in the result still refer to the old one.
        goneVisitors = new Set([...goneVisitors, ...removal.visitors]);
      } else if (!goneRounds.has(round)) {
        rounds.set(round, goneVisitors);
      }
    }
    return rounds;
  }

  /** Note a planned round, and what it takes out (`without`). If it goes back to a model, share that one at once. */
  #foldPlanned({ round, base_model, without }: DataOf<'fedbus.round.planned'>): void {
    this.#planned = round;
    if (without) this.taken_out.set(round, without);
    // A model that this run has not made counts as round 0.
    const origin = this.#madeIn.get(base_model.sha256) ?? 0;
    // The operator can also request the newest model, which releases it if it was held back.
    if (this.#requested.has(round) || origin !== this.newest) {
      this.went_back.set(round, origin);
      this.newest = this.#best = origin;
      // Scores of earlier rounds that are still on their way must not overrule the operator.
      this.#decided = round - 1;
      this.#share(origin);
    }
  }

  /** Note a round's new model, and share it unless it has to wait for its score. */
  #foldModel({ round, model, head }: DataOf<'fedbus.model.published'>): void {
    this.models.set(round, { parent: this.newest, head });
    this.#madeIn.set(model.sha256, round);
    this.newest = this.#ended = round;
    if (this.#waitsForScores) {
      this.held_back.set(round, 'unevaluated');
      this.#followRemovals();
    } else {
      this.#share(round);
    }
  }

  /**
   * Note a model's score. If the model was held back, share it unless it is clearly worse or a later choice was made.
   */
  #foldScore(evaluated: DataOf<'fedbus.model.evaluated'>): void {
    const { round, base, updated, images: testExamples } = evaluated;
    const criterion = decidingCriterion(evaluated);
    const ofBase = merit(base, criterion);
    const ofRound = merit(updated, criterion);
    this.#merits.set(0, ofBase).set(round, ofRound);
    const wasHeldBack = this.held_back.delete(round);
    // A model that was shared without waiting for its score needs no decision.
    if (!wasHeldBack) return;
    // The operator can choose a model without a score. The base model always has one.
    const best = this.#merits.get(this.#best) ?? ofBase;
    if (ofRound < lowestMerit(best, criterion, testExamples)) {
      this.held_back.set(round, 'worse');
    } else if (round > this.#decided) {
      if (ofRound > best) this.#best = round;
      this.#share(round);
      this.#followRemovals();
    }
  }

  /**
   * Give pages a model without the answers that the operator has taken out, whatever its score is. That is the removal's
   * own, or its `fallback` if it also has rounds that are held back.
   */
  #followRemovals(): void {
    for (const [round, { fallback }] of this.taken_out) {
      const model = this.models.get(round);
      if (!model || round <= this.#decided) continue;
      if (model.parent === this.round) {
        this.#best = round;
        this.#share(round);
      } else if (this.round > fallback) {
        // A request of another program can name a round without a model.
        this.#best = this.models.has(fallback) ? fallback : 0;
        this.#share(this.#best);
      }
    }
  }

  #share(round: number): void {
    this.round = round;
    this.shared.add(round);
    this.#decided = Math.max(this.#decided, round);
    this.held_back.delete(round);
  }
}
