/**
 * The dialog in which the teacher adds test photos, the held-out examples of a lesson. A `thing` here is an index into
 * `view.things`.
 */
import type { JSX } from 'preact';
import { askFirst } from '../../ask_first';
import { shortList } from '../../dashboard/format';
import { FileButton, Problem } from '../../dashboard/parts/elements';
import { GatewayError } from '../../gateway/responses';
import { anything } from '../../schemas/checks';
import { MAX_PHOTOS } from '../../schemas/generated/lesson';
import { shrunk } from '../photos';
import { DialogButton } from './dialog_button';
import type { Lesson } from './screen';

export function TestPhotos({ view, api, attempt, send, problem }: Lesson): JSX.Element {
  /** Upload the readable files at a smaller size. Then throw for the others, so that `attempt` shows their names. */
  const add = async (thing: number, files: readonly File[]): Promise<void> => {
    const unread: string[] = [];
    for (const file of files) {
      const photo = await shrunk(file);
      if (photo === null) unread.push(file.name);
      else await api.upload(`lesson/photos?thing=${thing}`, await photo.arrayBuffer(), anything, photo.type);
    }
    if (unread.length > 0)
      throw new GatewayError('photo', `This browser cannot read ${shortList(unread, 2)}. Choose JPEG or PNG files.`);
  };
  const remove = async (photo: string, name: string): Promise<void> => {
    const question = { title: `Remove ${name}?`, details: 'The laptop deletes its copy.', action: 'Remove it' };
    if (await askFirst(question)) await send({ type: 'remove', photo });
  };
  return (
    <DialogButton label="Test photos" title="Test photos (optional)">
      <p>
        The model never learns from test photos, so they show how good it really is. Add up to {MAX_PHOTOS} of each
        thing. <b>They are stored on this laptop and shown to all.</b>
      </p>
      {view.things.map((name, thing) => (
        <div key={name} class="test-row" role="group" aria-label={name}>
          <FileButton
            label={`Add: ${name}`}
            accept="image/*"
            onChoose={(files) => void attempt(() => add(thing, files))}
          />
          {view.test_photos
            .filter((photo) => photo.thing === thing)
            .map(({ id }, index) => (
              <button
                key={id}
                type="button"
                aria-label={`Remove photo ${index + 1} of ${name}`}
                onClick={() => void remove(id, `photo ${index + 1} of ${name}`)}
              >
                <img src={`lesson/photos/${id}`} alt="" />
              </button>
            ))}
        </div>
      ))}
      <Problem>{problem}</Problem>
    </DialogButton>
  );
}
