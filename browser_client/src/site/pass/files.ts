/** Lists the files that the owner has chosen, and tells photos from other files by their names. */
import { chosenIn, droppedIn, type SourceFile } from '../../dashboard/data/chosen_files';
import { quantity, shortList } from '../../dashboard/format';

/** A file with its path, which begins with the name of the chosen folder, if there is one. */
export type ChosenFile = SourceFile;

const endings = (list: string): ReadonlySet<string> => new Set(list.split(' '));

export const RAW_ENDINGS = endings('3fr arw cr2 cr3 crw dng erf mrw nef nrw orf pef raf raw rw2 rwl sr2 srw x3f');
/** Many of these cannot be decoded by a browser. They still count as photos, so that the owner hears of them. */
const PHOTO_ENDINGS = new Set([
  ...endings('avif bmp gif jfif jpe jpeg jpg mpo png webp'),
  ...endings('dcm heic heif hif jp2 jxl pbm pgm ppm psd tga tif tiff'),
  ...RAW_ENDINGS,
]);
/** The files from which an owner may expect something, each with the note that says otherwise. */
const UNUSED = [
  {
    endings: endings('csv tsv xls xlsx ods parquet'),
    nouns: 'tables',
    advice: 'A browser reads no labels from a table. To use them, put the photos into a folder for each class.',
  },
  {
    endings: endings('zip 7z rar tar tgz gz'),
    nouns: 'archives',
    advice: 'Unpack an archive with photos, and choose the folder.',
  },
];
const OTHER_FILES = { nouns: 'files', advice: 'This page reads only photos.' };
const NAMES_IN_A_NOTE = 3;

/**
 * Return the files of an `<input type="file">` or of a drop, without hidden ones. Call this in the handler of the
 * event, because the browser clears a drop afterwards.
 */
export async function filesOf(choice: HTMLInputElement | DataTransfer): Promise<ChosenFile[]> {
  const { files } = 'items' in choice ? await droppedIn(choice) : chosenIn([...(choice.files ?? [])]);
  // Browsers list a folder in any order.
  return [...files].sort((first, second) => Number(first.path > second.path) - Number(first.path < second.path));
}

/** Return the ending of a file's name in lower case, without the dot. It is empty if there is none. */
export const endingOf = (path: string): string => /\.([^./]*)$/.exec(path)?.[1]?.toLowerCase() ?? '';

/** Return whether a file claims to be a photo. Any other is one only if its first bytes say so. */
export const isNamedAsPhoto = ({ path, file }: ChosenFile): boolean =>
  PHOTO_ENDINGS.has(endingOf(path)) || /^image\/(jpeg|png|webp|hei[cf])$/.test(file.type);

/** Return the paths of the files that are not among the photos. */
export function pathsBeside(photos: readonly ChosenFile[], files: readonly ChosenFile[]): string[] {
  const used = new Set(photos);
  return files.filter((file) => !used.has(file)).map(({ path }) => path);
}

/** Return a note for each kind among these files, which are no photos. */
export function notesOnUnused(unused: readonly string[]): string[] {
  const kindOf = (path: string) => UNUSED.find(({ endings }) => endings.has(endingOf(path))) ?? OTHER_FILES;
  return [...UNUSED, OTHER_FILES].flatMap((kind) => {
    const { nouns, advice } = kind;
    const paths = unused.filter((path) => kindOf(path) === kind);
    if (paths.length === 0) return [];
    const count = `${quantity(paths.length, nouns)} ${paths.length === 1 ? 'is' : 'are'} not used`;
    return [`${count}: ${shortList(paths, NAMES_IN_A_NOTE)}. ${advice}`];
  });
}
