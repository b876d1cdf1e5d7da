/** Applies a shared model to the owner's photos. */
import { everyPhotoOf } from '../../review/session';
import { bytesOf } from '../../schemas/bytes';
import type { SharedModel } from '../coordinator/state';
import type { Predictions } from '../core';
import type { Prediction, SortedPhoto } from '../model/sorted';
import type { OnProgress, Tried } from '../model/trying';
import type { Encoder } from '../pass/encoder';
import { featuresOf } from '../pass/trying';
import type { Album } from './album';

export interface Results {
  /** The digest of the model. */
  readonly model: string;
  readonly photos: readonly SortedPhoto[];
  /** Sentences on how good the model is on these photos. */
  readonly scores: readonly string[];
}

export function resultsOf(album: Album, model: SharedModel): Promise<Results> {
  const { core, record } = album;
  return album.withLabels(async (corrections, groups) => {
    const { terms, files } = album;
    if (terms === null || files.length === 0) return { model: model.sha256, photos: [], scores: [] };
    const names = new Map<string, string[]>();
    for (const { photo, name } of files) names.set(photo, [...(names.get(photo) ?? []), name]);
    const ids = [...names.keys()];
    const predictions = await core.predict(model.bytes, await record.features(album.encoder, ids));

    const listed = everyPhotoOf(await core.review(corrections));
    const labels = new Map(listed.map((it) => [it.id, it.correction ?? (it.is_from_folder ? it.label : null)]));
    const photos = ids.map((id, row) => ({
      id,
      files: names.get(id)!,
      label: labels.get(id) ?? null,
      ...predictionAt(row, predictions, terms.classes),
    }));
    const scored = await core.scores({ ...model, weights: model.bytes }, corrections, groups);
    return { model: model.sha256, photos, scores: scored.lines };
  });
}

/** Apply a model to photos that are not stored. */
export async function triedWith(
  model: SharedModel,
  files: readonly File[],
  encoder: Encoder,
  album: Album,
  onProgress: OnProgress,
) {
  const chosen = files.map((file) => ({ path: file.name, file }));
  const { photos, unreadable, others } = await featuresOf(chosen, encoder, { onProgress });
  const tried: Tried[] = unreadable.flatMap(({ paths, problem }) => paths.map((file) => ({ file, problem })));
  tried.push(...others.map((file) => ({ file, problem: 'this is not a photo' })));
  if (photos.length === 0) return tried;
  const features = new Float32Array(bytesOf(photos.map((photo) => photo.features)).buffer);
  const predictions = await album.core.predict(model.bytes, features);
  const { classes } = album.terms!;
  const read = photos.map(({ path, thumbnail }, row) => ({
    file: path,
    thumbnail,
    ...predictionAt(row, predictions, classes),
  }));
  return [...read, ...tried];
}

function predictionAt(row: number, predictions: Predictions, classes: readonly string[]): Prediction {
  const best = predictions.classes[row]!;
  return { predicted: classes[best]!, probability: predictions.probabilities[row * classes.length + best]! };
}
