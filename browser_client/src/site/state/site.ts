/** An open site: its parts, the step that the owner sees, and the owner's actions. */
import { asSentence } from '../../dashboard/format';
import { GatewayApi } from '../../gateway/api';
import { Thumbnails } from '../../review/thumbnail';
import type { Study as Terms } from '../../schemas/generated/tab';
import { messageOf } from '../../training/engine';
import { parseManifest } from '../../training/manifest';
import { Coordinator } from '../coordinator/coordinator';
import type { Learner } from '../coordinator/learner';
import type { CoordinatorState, Sending, SharedModel, Study } from '../coordinator/state';
import { Core, SiteProblem } from '../core';
import type { OnProgress, Tried } from '../model/trying';
import { Encoder } from '../pass/encoder';
import type { ChosenFile } from '../pass/files';
import { encoderBytes, whyNoEncoder } from '../pass/plan';
import type { Python } from '../python/python';
import { startPython } from '../python/start';
import { SiteItems } from '../storage/items';
import type { Login } from '../storage/login';
import type { OpenSite } from '../storage/open_site';
import type { SiteRecord } from '../storage/record';
import { Adding } from './adding';
import { Album } from './album';
import { triedWith } from './results';
import { hasNewPhotos, newsSince } from './stamp';

export const STEPS = ['photos', 'label', 'send', 'model'] as const;
export type Step = (typeof STEPS)[number];

/** Return the item with the step to which a reload returns. A new run begins with the first step, which names it. */
const stepItem = ({ id }: Study): string => `step ${id}`;

export class Site {
  readonly record: SiteRecord;
  readonly wasCleared: boolean;
  readonly album: Album;
  readonly adding: Adding;
  readonly coordinator: Coordinator;
  readonly thumbnails: Thumbnails;
  /** Resolves with the reason if the storage or Python is lost. A reload loses nothing more. */
  readonly ended: Promise<Error>;
  /** The part of Python's files that has arrived, from 0 to 1. */
  pythonShare = 0;
  /** The size of the encoder's download. */
  encoderBytes = 0;
  /** Why the owner's last action has failed, or an empty text. */
  problem = '';
  /** Changes when the review must begin afresh, so that it never opens with the photos from before a pass. */
  reviewNumber = 0;
  readonly #python: Python;
  readonly #items: SiteItems;
  #encoder: Encoder | null = null;
  #wanted: Step = 'photos';

  constructor(
    readonly login: Login,
    { record, wasCleared }: OpenSite,
    private readonly onChange: () => void,
  ) {
    this.record = record;
    this.wasCleared = wasCleared;
    this.#items = new SiteItems(login.site);
    const onDownload = (share: number): void => {
      this.pythonShare = share;
      onChange();
    };
    this.#python = startPython({ gateway: login.gateway, onDownload });
    this.ended = Promise.race([record.ended, this.#python.stopped]);
    this.thumbnails = new Thumbnails((photo) => record.thumbnail(photo));
    this.album = new Album(new Core(this.#python), record, () => this.#photosHaveChanged());
    this.adding = new Adding(this.album, onChange);
    this.coordinator = new Coordinator({ ...login, record, learner: this.#learner(), onChange });
    this.coordinator.start();
  }

  get state(): CoordinatorState {
    return this.coordinator.state;
  }

  /** The coordinator's address, as the browser shows it. */
  get host(): string {
    return new URL(this.login.gateway).host;
  }

  /** Null while there is no run to show. */
  get step(): Step | null {
    if (this.state.study === null || this.album.terms === null) return null;
    return this.mayOpen(this.#wanted) ? this.#wanted : 'photos';
  }

  /** Whether the connection is lost for now. */
  get isOffline(): boolean {
    return this.state.connection === 'offline' && this.state.refusal === null;
  }

  /** Labels count as included only once the model that has them is here. */
  get sending(): Sending {
    const { sending, model } = this.state;
    const isOnItsWay = sending.stage === 'included' && (model?.round ?? 0) < sending.round;
    return isOnItsWay ? { stage: 'sent' } : sending;
  }

  get hasSent(): boolean {
    return this.state.sentStamp !== null;
  }

  /** What the owner has added since the last sums, in words. It is null before the first sums. */
  get news(): string | null {
    const { sentStamp } = this.state;
    return sentStamp === null ? null : newsSince(sentStamp, this.album.stamp);
  }

  get hasNewPhotos(): boolean {
    const { sentStamp } = this.state;
    return sentStamp !== null && hasNewPhotos(sentStamp, this.album.stamp);
  }

  get hasEnoughPhotos(): boolean {
    return this.album.listed?.has_enough ?? false;
  }

  /** Whether the run takes sums from this site. An outage only delays them. */
  get maySend(): boolean {
    return this.state.end === null && this.state.refusal === null;
  }

  get mayAddPhotos(): boolean {
    return this.step !== null && this.adding.activity === null && this.state.refusal === null;
  }

  mayOpen(step: Step): boolean {
    if (step === 'photos' || this.album.count > 0) return true;
    return step === 'model' && this.state.model !== null;
  }

  isDone(step: Step): boolean {
    if (step === 'photos') return this.album.count > 0 && this.adding.activity === null;
    return step !== 'model' && ['sent', 'waiting', 'included'].includes(this.sending.stage);
  }

  go(step: Step): void {
    if (this.#wanted === 'label') this.adding.dismissReport();
    this.#wanted = step;
    if (this.state.study !== null) this.#items.trySetItem(stepItem(this.state.study), step);
    this.onChange();
  }

  addPhotos(files: Promise<ChosenFile[]>): void {
    if (!this.mayAddPhotos) return;
    this.go('photos');
    this.#act(async () => {
      const adding = this.adding.add(files, this.#encoder!);
      this.#photosHaveChanged();
      const isComplete = await adding;
      if (this.step !== 'label') this.reviewNumber += 1;
      if (isComplete && this.step === 'photos') this.go('label');
      this.#photosHaveChanged();
    });
  }

  labelsHaveChanged(): void {
    this.#act(() => this.album.readLabels());
  }

  /** Call this only from the step that shows the terms. */
  approveAndSend(): void {
    this.#act(async () => {
      await this.coordinator.approve();
      await this.#send();
    });
  }

  send(): void {
    this.#act(() => this.#send());
  }

  withdraw(): void {
    this.#act(() => this.coordinator.withdraw());
  }

  declareOtherPhotos(): void {
    this.#act(() => this.coordinator.declareOtherPhotos());
  }

  /** Download the ZIP file with a model as ONNX. */
  modelFile({ round }: SharedModel): Promise<Blob> {
    const { gateway, token } = this.login;
    const run = encodeURIComponent(this.album.terms!.run);
    return new GatewayApi(gateway, token).file(`runs/${run}/rounds/${round}/model.zip`);
  }

  tryPhotos(files: readonly File[], model: SharedModel, onProgress: OnProgress): Promise<Tried[]> {
    return triedWith(model, files, this.#encoder!, this.album, onProgress);
  }

  /** Stop all work, and free the site for another tab. */
  async close(): Promise<void> {
    this.coordinator.close();
    const stopped = this.adding.close();
    this.#encoder?.release();
    this.#python.close();
    await stopped;
    this.record.close();
  }

  async #send(): Promise<void> {
    await this.album.readLabels();
    await this.coordinator.send();
    this.go('model');
  }

  #learner(): Learner {
    const { album } = this;
    return {
      open: (study) => this.#open(study),
      admit: (...task) => album.core.admit(...task),
      sums: () => album.sums(),
      scores: (model) => album.withLabels((corrections, groups) => album.core.scores(model, corrections, groups)),
    };
  }

  async #open(study: Study): Promise<Terms> {
    const { documents } = study;
    await this.adding.stop();
    const stored = this.wasCleared ? null : this.#items.getItem(stepItem(study));
    this.#wanted = STEPS.find((step) => step === stored) ?? 'photos';
    await this.adding.load();
    return this.album.open(documents, async () => {
      const manifest = parseManifest(documents.manifest);
      const obstacle = await whyNoEncoder(manifest);
      if (obstacle !== null) throw new SiteProblem({ problem: 'failed', message: obstacle });
      this.encoderBytes = await encoderBytes(manifest);
      this.#encoder?.release();
      const onDownload = (done: number, total: number): void => this.adding.showDownload(done, total);
      this.#encoder = new Encoder({ ...this.login, manifest, onDownload });
      return this.#encoder.key;
    });
  }

  #photosHaveChanged(): void {
    const { album, adding } = this;
    const photos = { stamp: album.stamp, areEnough: this.hasEnoughPhotos, arePassing: adding.activity !== null };
    if (album.terms !== null) this.coordinator.photosAre(photos);
    this.onChange();
  }

  #act(action: () => Promise<void>): void {
    this.problem = '';
    action().catch((error: unknown) => {
      this.problem = asSentence(messageOf(error));
      this.onChange();
    });
  }
}
