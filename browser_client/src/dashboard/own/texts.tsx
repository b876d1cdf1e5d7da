/** Add own texts for a model that classifies texts: write one, or add a file with a text in each line. */
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { BYTES, TOKENIZER } from '../../schemas/generated/constants';
import type { Manifest, TextClassifierSpec } from '../../schemas/generated/manifest';
import { textOf } from '../../texts/decode';
import { encodeBytes, encoderOf, encodeTexts } from '../../texts/encode';
import { writeTokens } from '../../training/safetensors';
import { useLoaded, useModel } from '../context';
import { shortList } from '../format';
import type { OpenRun } from '../model';
import { FileButton } from '../parts/file_button';
import type { OwnList } from './examples';
import { OwnTraining } from './training';

export function OwnTexts(props: {
  name: string;
  run: OpenRun;
  manifest: Manifest;
  texts: TextClassifierSpec;
}): JSX.Element {
  const { name, run, manifest, texts } = props;
  const own = useModel().own.texts;
  const input = useRef<HTMLTextAreaElement>(null);
  const tokenizer = manifest.files[TOKENIZER] ?? null;
  const { value: encoder, problem } = useLoaded(tokenizer?.sha256 ?? 'bytes', async () => {
    if (texts.vocabulary === BYTES) return { encode: encodeBytes };
    if (tokenizer === null) throw new Error('the model has none');
    const bytes = await run.object(tokenizer);
    return bytes && { encode: await encoderOf(new TextDecoder().decode(bytes)) };
  });
  useEffect(() => {
    if (encoder === null) return;
    const format = JSON.stringify([tokenizer?.sha256, texts.tokens]);
    void own.convertTo(format, (chosen) => writeTokens(encodeTexts(chosen, texts.tokens, encoder.encode)));
  }, [own, encoder]);
  const addFiles = (files: readonly File[]): void => void addLines(own, files);
  const submit = (event: Event): void => {
    event.preventDefault();
    const { value } = input.current!;
    if (value.trim() === '') return;
    void own.add([{ item: value.trim(), label: null }]);
    input.current!.value = '';
    input.current!.focus();
  };
  return (
    <OwnTraining
      name={name}
      run={run}
      noun="texts"
      own={own}
      classes={texts.classes}
      onFiles={addFiles}
      titleOf={(_, index) => `text ${index + 1}`}
      renderItem={(text) => <p>{text}</p>}
    >
      <p class="lead">
        Write a text, or add a file with one text in each line. The model knows these classes:{' '}
        {shortList(texts.classes, 40)}.
      </p>
      {problem !== '' && (
        <p class="problem" role="alert">
          The run's tokenizer cannot be used: {problem}
        </p>
      )}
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

/** Add each line of the files as a text, and name the files that are empty. */
async function addLines(own: OwnList<string>, files: readonly File[]): Promise<void> {
  const read = files.map(async (file) => textOf(new Uint8Array(await file.arrayBuffer())).split(/\r?\n/));
  const texts = (await Promise.all(read)).map((lines) => lines.map((line) => line.trim()).filter(Boolean));
  const empty = files.filter((_, at) => texts[at]!.length === 0).map((file) => file.name);
  await own.add(
    texts.flat().map((item) => ({ item, label: null })),
    empty.length === 0 ? '' : `These files have no text: ${empty.join(', ')}.`,
  );
}
