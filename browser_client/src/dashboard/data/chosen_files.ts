/** Lists the files that a person has dropped or chosen for an upload, also those inside folders. */

/** A file to upload, with its path below the chosen folder. */
export interface SourceFile {
  readonly path: string;
  readonly file: Blob;
}

export interface ChosenFiles {
  /** Name of the file or folder. */
  readonly name: string;
  readonly files: readonly SourceFile[];
  /** Number of hidden files, which systems and programs add to folders. They are not uploaded. */
  readonly hidden: number;
}

/** Return files chosen in a dialog. Those of a folder have paths that begin with its name. */
export function chosenIn(files: readonly File[]): ChosenFiles {
  return visible(files.map((file) => ({ path: file.webkitRelativePath || file.name, file })));
}

/**
 * Return dropped files, also those in folders. Call this in the handler of the event, because the browser clears the
 * dropped items afterwards.
 */
export async function droppedIn(transfer: DataTransfer): Promise<ChosenFiles> {
  const entries = [...transfer.items].map((item) => item.webkitGetAsEntry?.() ?? null);
  const files = [...transfer.files];
  if (!entries.some((entry) => entry?.isDirectory)) return chosenIn(files);
  const found: SourceFile[] = [];
  for (const entry of entries) if (entry !== null) await collect(entry, found);
  return visible(found);
}

/** Add a file, or all files below a folder, to `found`. */
async function collect(entry: FileSystemEntry, found: SourceFile[]): Promise<void> {
  const path = entry.fullPath.replace(/^\//, '');
  if (entry.isFile) {
    const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
    found.push({ path, file });
    return;
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  for (;;) {
    // Chromium returns at most 100 entries at a time.
    const entries = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (entries.length === 0) return;
    for (const inner of entries) await collect(inner, found);
  }
}

const isHidden = (name: string): boolean => name.startsWith('.') || name === '__MACOSX';

function visible(all: readonly SourceFile[]): ChosenFiles {
  const files = all.filter(({ path }) => !path.split('/').some(isHidden));
  return { name: nameOf(files), files, hidden: all.length - files.length };
}

/** Name a choice after its only file or folder, or else after the first one: "a.csv and 2 more". */
function nameOf(files: readonly SourceFile[]): string {
  const firstPath = files[0]?.path ?? '';
  const [top = '', ...below] = firstPath.split('/');
  const isOneFolder = below.length > 0 && files.every(({ path }) => path.startsWith(`${top}/`));
  return files.length === 1 || isOneFolder ? top : `${top} and ${files.length - 1} more`;
}
