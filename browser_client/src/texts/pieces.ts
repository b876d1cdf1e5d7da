/**
 * Divides a text that is too long for a classifier into pieces, and combines their logits.
 *
 * A piece is a sentence, and each class gets its strongest evidence in any piece. An average would let a long greeting
 * outvote the one sentence that matters. `python -m benchmarks.heads.long_texts` compares the alternatives.
 */

/** Most pieces that are read. Each takes one pass through the model, for which a person is waiting. */
export const MAX_PIECES = 32;
/** A single line break is no boundary, because e-mails have them inside sentences. */
const SENTENCE_END = /(?<=[.!?…؟।])\s+|(?<=[。！？])|\n\s*\n/;

export interface Pieces {
  readonly texts: readonly string[];
  /** True if the text goes on after them. */
  readonly isCut: boolean;
}

/** Return whether the model takes a text whole. */
type Fits = (text: string) => boolean;

/** Return the sentences of a text. If they are too many, each piece has as many of them as fit. */
export function piecesOf(text: string, fits: Fits): Pieces {
  const sentences = text.split(SENTENCE_END).flatMap((sentence) => halved(sentence, fits));
  const all = sentences.length > MAX_PIECES ? joined(sentences, fits) : sentences;
  return { texts: all.slice(0, MAX_PIECES), isCut: all.length > MAX_PIECES };
}

/** Halve a sentence until its parts fit, between two words if possible. */
function halved(sentence: string, fits: Fits): string[] {
  const text = sentence.trim();
  if (text === '') return [];
  const characters = [...text];
  if (characters.length === 1 || fits(text)) return [text];
  const middle = Math.floor(characters.length / 2);
  const space = characters.lastIndexOf(' ', middle);
  const end = space > 0 ? space : middle;
  const halves = [characters.slice(0, end), characters.slice(end)];
  return halves.flatMap((half) => halved(half.join(''), fits));
}

function joined(sentences: readonly string[], fits: Fits): string[] {
  const pieces = sentences.slice(0, 1);
  for (const sentence of sentences.slice(1)) {
    const longer = `${pieces.at(-1)} ${sentence}`;
    if (fits(longer)) pieces[pieces.length - 1] = longer;
    else pieces.push(sentence);
    // One piece beyond the limit is enough to show that the text is cut.
    if (pieces.length > MAX_PIECES) break;
  }
  return pieces;
}

/** Return the logits of a text from those of its pieces. `outputs` are the positions of the classes in use. */
export function strongestEvidence(pieces: readonly Float32Array[], outputs: readonly number[]): Float32Array {
  const strongest = new Float32Array(pieces[0]!.length).fill(-Infinity);
  for (const logits of pieces) {
    // Logits have an arbitrary offset, which must not decide between the pieces.
    const finite = outputs.map((output) => logits[output]!).filter(Number.isFinite);
    const mean = finite.reduce((sum, logit) => sum + logit, 0) / finite.length;
    for (const output of outputs) strongest[output] = Math.max(strongest[output]!, logits[output]! - mean);
  }
  return strongest;
}
