/** Turns the text in the search field of a run's events into a test for each event. */
import { type Entry, idsOf } from './entry';

/** Parse a filter. `round 3` selects that round. Other words must occur in the event's type or values. */
export function search(text: string): (entry: Entry) => boolean {
  const rounds: number[] = [];
  const rest = text.toLowerCase().replace(/\bround (\d+)\b/g, (_, number: string) => {
    rounds.push(Number(number));
    return ' ';
  });
  const words = rest.split(/\s+/).filter((word) => word !== '');
  const patterns = words.map(valuePattern);
  return (entry) =>
    rounds.every((round) => idsOf(entry).round === round) &&
    words.every((word, index) => entry.type.includes(word) || patterns[index]!.test(entry.json));
}

/**
 * Return a pattern that finds a word in JSON. It skips field names, because all events of a type have the same ones.
 */
function valuePattern(word: string): RegExp {
  const escaped = word.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
  // The lookahead rejects a match in a word that ends with `":`, as a field name does.
  return new RegExp(`${escaped}(?!\\w*":)`, 'i');
}
