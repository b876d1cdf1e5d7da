/**
 * Opens the model that a school class has trained. fedbus/lesson/kept_model.py has embedded it in this page's
 * HTML file, together with onnxruntime-web, so that it works offline.
 */
import * as ort from 'onnxruntime-web/wasm';
import { fromBase64 } from '../../schemas/bytes';
import { EngineError, type EngineFiles, fileOf } from '../../training/engine';
import { targetOf, toImages } from '../../training/image_files';
import { pixelTable, toPixelValues } from '../../training/kinds/image_classification';
import { bestGuesses, type Guess } from '../../training/logits';
import { parseManifest } from '../../training/manifest';
import { openStepEngine } from '../../training/step_engine';
import { whySimdIsWrong } from '../../training/webkit';

export interface KeptModel {
  readonly things: readonly string[];
  /** Return a guess for each thing, the best first. Each call must end before the next one begins. */
  guess(photo: Blob): Promise<readonly Guess[]>;
}

/**
 * Return the embedded files by role. Beside the model's files for the engine, they are its `manifest`, the trained
 * parameters (`trainable`), and the gzipped WebAssembly of onnxruntime-web (`runtime`).
 */
function embeddedFiles(): EngineFiles {
  const elements = [...document.querySelectorAll<HTMLElement>('script[data-role]')];
  return new Map(elements.map((element) => [element.dataset.role!, fromBase64(element.textContent!)]));
}

/** Open the model. Throws if the file is damaged, or if the browser cannot run onnxruntime-web. */
export async function openKeptModel(): Promise<KeptModel> {
  const fault = whySimdIsWrong();
  if (fault !== null) throw new EngineError(fault);
  const files = embeddedFiles();
  const manifest = parseManifest(fileOf(files, 'manifest'));
  const { model } = manifest;
  if (!('mean' in model)) throw new EngineError('the model does not take images');
  const binary = new Blob([fileOf(files, 'runtime')]).stream().pipeThrough(new DecompressionStream('gzip'));
  ort.env.wasm.wasmBinary = await new Response(binary).arrayBuffer();
  // Further threads would load their script from a server.
  ort.env.wasm.numThreads = 1;
  const engine = await openStepEngine(ort, 'wasm', manifest, files);
  // `begin` loads the parameters. It requires a learning rate, although this page never trains.
  await engine.begin(new Float32Array(fileOf(files, 'trainable').buffer), manifest.optimizer.learning_rate);
  const target = targetOf(manifest, model);
  const table = pixelTable(model.mean, model.std);
  return {
    things: model.classes,
    async guess(photo) {
      const invertsLightPhotos = false;
      const pixels = toPixelValues(await toImages([photo], target, invertsLightPhotos), table);
      const features = await engine.features(pixels, 1);
      const logits = await engine.predict(features, 1);
      return bestGuesses(logits, model.classes.length);
    },
  };
}
