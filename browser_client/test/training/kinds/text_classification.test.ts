import { describe, expect, test } from 'vitest';
import { taskTypeOf } from '../../../src/training/kind';
import { shardWith } from '../../vectors';

const MODEL = { tokens: 4, vocabulary: 256, padding: 0, classes: ['ham', 'spam'] };
const open = taskTypeOf({ kind: 'text-classification' });
const shard = (shape: number[], ids: number[]) =>
  shardWith('tokens', 'I32', shape, new Uint8Array(Int32Array.from(ids).buffer));

describe('text classification', () => {
  test('shows bytes as text, and passes them to the model with its own padding', () => {
    const ids = [0x68, 0x69, -1, -1, 0xc3, 0xa9, 0x21, 0xc3];
    const opened = open({ ...MODEL, padding: 7 }).decode(shard([2, 4], ids));
    expect(opened.exhibit).toEqual({ type: 'texts', texts: ['hi', 'é!'] });
    expect([...opened.inputs()]).toEqual([0x68, 0x69, 7, 7, 0xc3, 0xa9, 0x21, 0xc3]);
  });

  test('leaves the words of other tokens to the tokenizer', () => {
    const opened = open({ ...MODEL, vocabulary: 30_522 }).decode(shard([1, 4], [101, 2748, 102, -1]));
    expect(opened.exhibit).toEqual({ type: 'texts', tokens: [[101, 2748, 102]] });
  });

  test.each([
    ['texts of another length', [2, 3], [0, 0, 0, 0, 0, 0], 'texts of 3 tokens for a model of 4'],
    ['a token that is not in the vocabulary', [1, 4], [0, 256, 0, 0], 'from 0 to 255'],
    ['a negative token', [1, 4], [0, -2, 0, 0], 'from 0 to 255'],
  ])('rejects %s', (_, shape, ids, reason) => {
    expect(() => open(MODEL).decode(shard(shape, ids))).toThrow(reason);
  });

  test('rejects a language model, and a language model rejects texts to classify', () => {
    expect(() => open({ tokens: 4, classes: ['a', 'b'] })).toThrow('not a model that classifies texts');
    expect(() => taskTypeOf({ kind: 'text' })(MODEL)).toThrow('not a text model');
  });
});
