/**
 * The controls with which a person adds texts for a run's model to classify. `OwnTraining` predicts and trains on them.
 */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { BYTES, TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest, TextClassifierSpec } from '../../schemas/generated/manifest';
import { decodeFile } from '../../texts/decode';
import { encodeBytes, encoderOf, encodeTexts } from '../../texts/encode';
import { writeTokens } from '../../training/shards';
import { useModel } from '../context';
import { shortList } from '../format';
import { useLoaded } from '../loading';
import type { OpenRun } from '../model';
import { FileButton, Problem } from '../parts/elements';
import type { OwnList } from './examples';
import { MAX_LISTED_CLASSES, OwnTraining } from './training';

/** Let the person write a text, or add a file with a text in each line. `texts` describes the run's classifier. */
export function OwnTexts({
  run,
  manifest,
  texts,
}: {
  run: OpenRun;
  manifest: Manifest;
  texts: TextClassifierSpec;
}): JSX.Element {
  const list = useModel().own.texts;
  const input = useRef<HTMLTextAreaElement>(null);
  const tokenizer = manifest.files[TOKENIZER] ?? null;
  const { value: encoder, problem } = useLoaded(tokenizer?.sha256 ?? 'bytes', async () => {
    // A model that reads the bytes of a text needs no tokenizer.
    if (texts.vocabulary === BYTES) return { encode: encodeBytes };
    if (tokenizer === null) throw new Error('the model has none');
    // This is null if the run was opened from a file that lacks the tokenizer.
    const bytes = await run.object(tokenizer);
    return bytes && { encode: await encoderOf(new TextDecoder().decode(bytes)) };
  });
  useEffect(() => {
    if (encoder === null) return;
    // The list converts its texts again whenever `format` changes. `texts.tokens` is the length of the model's input.
    const format = JSON.stringify([tokenizer?.sha256, texts.tokens]);
    void list.convertTo(format, (chosen) => writeTokens(encodeTexts(chosen, texts.tokens, encoder.encode)));
  }, [list, encoder]);
  const addFiles = (files: readonly File[]): void => void addLines(list, files);
  const unlearned = run.playback.latestData('fedbus.run.finished')?.unlearned ?? [];
  const known = texts.classes.filter((_, index) => !unlearned.includes(index));
  const submit = (event: Event): void => {
    event.preventDefault();
    const { value } = input.current!;
    if (value.trim() === '') return;
    void list.add([{ item: value.trim(), label: null }]);
    input.current!.value = '';
    input.current!.focus();
  };
  return (
    <OwnTraining
      run={run}
      noun="texts"
      list={list}
      classes={texts.classes}
      onFiles={addFiles}
      titleOf={(_, index) => `text ${index + 1}`}
      renderItem={(text) => <p>{text}</p>}
    >
      <p class="lead">
        Write a text, or add a file with one text in each line. The model knows these classes:{' '}
        {shortList(known, MAX_LISTED_CLASSES)}.
      </p>
      {problem !== '' && <Problem>The run's tokenizer cannot be used: {problem}</Problem>}
      <form class="text-form" onSubmit={submit}>
        <textarea ref={input} rows={3} aria-label="Your text" />
        <button type="submit">Add this text</button>
      </form>
      <div class="tools">
        <FileButton label="Add a text file" accept=".txt,text/plain" onChoose={addFiles} />
      </div>
    </OwnTraining>
  );
}

/** Add each line of the files as a text, and name the files that are empty or in another encoding. */
async function addLines(list: OwnList<string>, files: readonly File[]): Promise<void> {
  const texts = await Promise.all(files.map(linesOf));
  const empty = files.filter((_, index) => texts[index]?.length === 0).map((file) => file.name);
  const unread = files.filter((_, index) => texts[index] === null).map((file) => file.name);
  const problems = [
    empty.length === 0 ? '' : `These files have no text: ${empty.join(', ')}.`,
    unread.length === 0 ? '' : `These files are not UTF-8: ${unread.join(', ')}. Save them as UTF-8 in an editor.`,
  ];
  await list.add(
    texts.flatMap((lines) => lines ?? []).map((item) => ({ item, label: null })),
    problems.join(' ').trim(),
  );
}

/** Return the lines of a file that are not blank, or null if it is not UTF-8. */
async function linesOf(file: File): Promise<string[] | null> {
  const content = decodeFile(new Uint8Array(await file.arrayBuffer()));
  if (content === null) return null;
  const lines = content.split(/\r?\n/).map((line) => line.trim());
  return lines.filter((line) => line !== '');
}
