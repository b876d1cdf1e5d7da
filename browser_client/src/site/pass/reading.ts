/** The functions of a worker that reads photos. They throw UnreadableError. */
import type { Target } from '../../training/image_files';
import { sha256Hex } from '../../objects/digest';
import type { ChosenFile } from './files';
import { formatOf, SIGNATURE_BYTES } from './header';
import { MAX_FILE_BYTES } from './limits';
import { prepare } from './prepare';
import { UnreadableError } from './unreadable';

async function bytesOf(file: Blob): Promise<Uint8Array<ArrayBuffer>> {
  if (file.size === 0) throw new UnreadableError('empty');
  if (file.size > MAX_FILE_BYTES) throw new UnreadableError('large');
  const buffer = await file.arrayBuffer().catch(() => {
    throw new UnreadableError('gone');
  });
  return new Uint8Array(buffer);
}

export const READING = {
  async startsAsPhoto({ file }: ChosenFile) {
    const start = await bytesOf(file.slice(0, SIGNATURE_BYTES)).catch(() => null);
    return start !== null && formatOf(start) !== null;
  },
  digest: async ({ file }: ChosenFile) => sha256Hex(await bytesOf(file)),
  prepare: async (chosen: ChosenFile, input: Target) => prepare(chosen, await bytesOf(chosen.file), input),
};
