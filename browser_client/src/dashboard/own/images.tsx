/** Add own images for a model that classifies images. */
import type { JSX } from 'preact';
import { useEffect, useMemo } from 'preact/hooks';
import type { ImageSpec, Manifest } from '../../schemas/generated/manifest';
import { toImages } from '../../training/image_files';
import { resizingOf, sidesOf } from '../../training/manifest';
import { readImages, writeImages } from '../../training/safetensors';
import { useModel } from '../context';
import { shortList } from '../format';
import type { OpenRun } from '../model';
import { FileButton } from '../parts/file_button';
import { ImageCanvas } from '../parts/image_canvas';
import type { OwnList } from './examples';
import { OwnTraining } from './training';

export function OwnImages(props: { name: string; run: OpenRun; manifest: Manifest; images: ImageSpec }): JSX.Element {
  const { name, run, manifest, images } = props;
  const model = useModel();
  const { own } = model;
  const [height, width] = sidesOf(images.image_size);
  const target = { height, width, channels: images.channels, resizing: resizingOf(manifest) };
  const isGrey = target.channels === 1;
  const invertLight = isGrey && own.invertLight;
  const format = JSON.stringify({ ...target, invertLight });
  useEffect(() => {
    void own.images.convertTo(format, async (files) => writeImages(await toImages(files, target, invertLight)));
  }, [format]);
  const add = (files: readonly File[]): void => void addImages(own.images, files);
  const converted = useMemo(() => own.images.shard && readImages(own.images.shard), [own.images.shard]);
  return (
    <OwnTraining
      name={name}
      run={run}
      noun="images"
      own={own.images}
      classes={images.classes}
      onFiles={add}
      titleOf={(file) => file.name}
      renderItem={(file, index) => <ImageCanvas images={converted!} index={index} label={file.name} />}
    >
      <p class="lead">
        Add images here, or drop them anywhere on the dashboard. The model knows these classes:{' '}
        {shortList(images.classes, 40)}.
      </p>
      <div class="tools">
        <FileButton label="Add images" accept="image/*" onChoose={add} />
        {isGrey && (
          <label>
            <input
              type="checkbox"
              checked={own.invertLight}
              onChange={(event) => {
                own.invertLight = event.currentTarget.checked;
                model.drawNow();
              }}
            />{' '}
            Invert images with a light background (for models trained on light objects on black)
          </label>
        )}
      </div>
    </OwnTraining>
  );
}

/** Add files, and name those that the browser cannot read as images. */
async function addImages(own: OwnList<File>, files: readonly File[]): Promise<void> {
  const unreadable: string[] = [];
  const added: { readonly item: File; readonly label: null }[] = [];
  for (const file of files) {
    const bitmap = await createImageBitmap(file).catch(() => null);
    if (bitmap === null) unreadable.push(file.name);
    else added.push({ item: file, label: null });
    bitmap?.close();
  }
  await own.add(
    added,
    unreadable.length > 0 ? `This browser cannot read these files as images: ${unreadable.join(', ')}.` : '',
  );
}
