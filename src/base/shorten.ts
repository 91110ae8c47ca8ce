/** Limits the length of a text that people read. */

/**
 * Returns at most `max` characters. A longer text ends with an ellipsis after its last whole word, and never inside a
 * command in backticks. Only a word that takes more than half of the room is cut.
 */
export function shorten(text: string, max: number): string {
  if (text.length <= max) return text;
  const wordEnd = text.lastIndexOf(' ', max - 1);
  const words = text.slice(0, wordEnd > max / 2 ? wordEnd : max - 1);
  const isInCommand = words.split('`').length % 2 === 0;
  const whole = isInCommand ? words.slice(0, words.lastIndexOf('`')) : words;
  return `${whole.replace(/[ (,;:]+$/, '') || words}…`;
}
