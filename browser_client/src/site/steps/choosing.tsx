/** The ways to choose photos: a folder, single photos, or a drop anywhere on the page. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { askToKeepScreenOn } from '../../tab/screen_permission';
import { filesOf } from '../pass/files';
import type { Site } from '../state/site';

/** A phone keeps its photos in a gallery, not in folders. */
const isPhone = (): boolean => matchMedia('(pointer: coarse)').matches;

/** With `isMain`, choosing is the next thing to do. */
export function Choosing({ site, isMain }: { site: Site; isMain: boolean }): JSX.Element {
  const verb = site.album.count > 0 && !isMain ? 'Add' : 'Choose';
  const folder = <Chooser site={site} label={`${verb} a folder`} isFolder isMain={isMain && !isPhone()} />;
  const photos = <Chooser site={site} label={`${verb} photos`} isFolder={false} isMain={isMain && isPhone()} />;
  return (
    <div class="drop-area choosing">
      <div class="tools">
        {isPhone() ? photos : folder}
        {isPhone() ? folder : photos}
      </div>
      <p class="soft">
        {!isPhone() && 'Or drop a folder here. '}Photos in a folder with the name of a class count as labelled.
      </p>
    </div>
  );
}

function Chooser(props: { site: Site; label: string; isFolder: boolean; isMain: boolean }): JSX.Element {
  const { site, label, isFolder, isMain } = props;
  const choose = (input: HTMLInputElement): void => {
    site.addPhotos(filesOf(input));
    // Otherwise choosing the same files again would fire no event.
    input.value = '';
  };
  return (
    <label class={isMain ? 'button large' : 'button large quiet'}>
      {label}
      <input
        type="file"
        class="unseen"
        id={isFolder ? 'choose-folder' : 'choose-photos'}
        multiple
        {...(isFolder ? { webkitdirectory: true } : { accept: 'image/*' })}
        onClick={askToKeepScreenOn}
        onChange={(event) => choose(event.currentTarget)}
      />
    </label>
  );
}

/** Add dropped files to the site, and return whether files are held over the page. */
export function useDrops(site: Site | null): boolean {
  const [isOver, setIsOver] = useState(false);
  useEffect(() => {
    const ended = new AbortController();
    const listen = (name: 'dragover' | 'dragleave' | 'drop', handle: (event: DragEvent) => void): void => {
      const onEvent = (event: DragEvent): void => {
        if (!event.dataTransfer?.types.includes('Files')) return;
        // Otherwise the browser would leave the page, and show the file.
        event.preventDefault();
        handle(event);
      };
      addEventListener(name, onEvent, { signal: ended.signal });
    };
    listen('dragover', ({ dataTransfer }) => {
      const mayAdd = site?.mayAddPhotos ?? false;
      dataTransfer!.dropEffect = mayAdd ? 'copy' : 'none';
      setIsOver(mayAdd);
    });
    listen('dragleave', ({ relatedTarget }) => {
      if (relatedTarget === null) setIsOver(false);
    });
    listen('drop', ({ dataTransfer }) => {
      setIsOver(false);
      if (site?.mayAddPhotos) site.addPhotos(filesOf(dataTransfer!));
    });
    return () => ended.abort();
  }, [site]);
  return isOver;
}
