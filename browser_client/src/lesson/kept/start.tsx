/** Entry point of the HTML file in which a school class keeps its model. It classifies photos without a server. */
import '../style.css';
import './kept.css';
import { Fragment, type JSX, render } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { ignoreSecondClicks } from '../../double_clicks';
import { messageOf } from '../../training/engine';
import type { Guess } from '../../training/logits';
import { Bars, PhotoButton } from '../bars';
import { shrunk } from '../photos';
import { type KeptModel, openKeptModel } from './model';
import { Webcam } from './webcam';

/** A sentence for the person that says why there is no prediction. */
type ProblemText = string;
/** The newest photo with the model's most probable classes, or the reason why that has failed. */
type Result = { readonly photo: Blob; readonly guesses: readonly Guess[] } | ProblemText;

async function resultOf(model: KeptModel, file: ImageBitmapSource): Promise<Result> {
  const photo = await shrunk(file);
  if (photo === null) return 'This browser cannot read that file as a photo. Choose another one, such as a JPEG.';
  return model.guess(photo).then(
    (guesses) => ({ photo, guesses }),
    (error: unknown) => `The model failed (${messageOf(error)}). Open this file again.`,
  );
}

function Problem({ text }: { text: string }): JSX.Element {
  return (
    <p class="problem" role="alert">
      {text}
    </p>
  );
}

/** Let the person take or choose a photo, and show the prediction. */
function Trial({ model }: { model: KeptModel }): JSX.Element {
  const [result, setResult] = useState<Result | null>(null);
  // The model can predict only one photo at a time, so each photo waits for the previous one.
  const work = useRef(Promise.resolve());
  const choose = ([file]: readonly ImageBitmapSource[]): void => {
    work.current = work.current.then(() => resultOf(model, file!)).then(setResult);
  };
  // On phones, a file input can open the camera app. Other devices need a view of the webcam in the page.
  const hasCameraInput = 'capture' in HTMLInputElement.prototype;
  return (
    <>
      <p>
        It knows only these things:{' '}
        {model.things.map((thing, index) => (
          <Fragment key={index}>
            {index > 0 && ', '}
            <bdi class="said">{thing}</bdi>
          </Fragment>
        ))}
        . It must choose one of them, whatever you show it.
      </p>
      {hasCameraInput ? (
        <PhotoButton text="Photograph something new" source="camera" onChoose={choose} />
      ) : (
        <Webcam onPhoto={(photo) => choose([photo])} onProblem={setResult} />
      )}
      <PhotoButton text="Choose a photo" source="one" isQuiet onChoose={choose} />
      {typeof result === 'string' ? <Problem text={result} /> : result && <Bars things={model.things} {...result} />}
    </>
  );
}

function show(content: JSX.Element): void {
  render(
    <main class="kept">
      <h1>Our class trained this model</h1>
      {content}
      <p class="soft">
        This file works without internet. Your photos stay on this device, and do not change the model.
      </p>
    </main>,
    document.getElementById('app')!,
  );
}

ignoreSecondClicks(document);
show(<p role="status">The model is starting …</p>);
openKeptModel().then(
  (model) => show(<Trial model={model} />),
  (error: unknown) =>
    show(
      <Problem text={`The model cannot start (${messageOf(error)}). Copy the file again, or use a newer browser.`} />,
    ),
);
