/** A change of the text of one file of src/ before it is bundled. */
export interface Replacement {
  /** Path from the root of the repository. */
  file: string;
  old: string;
  new: string;
  /** The replacement passes values instead of JSON, so a mixed world cannot use it. */
  passesValues?: true;
}

/** Returns the text with the change. Throws unless the old text occurs exactly once. */
export function replaceOnce(text: string, one: Replacement): string {
  const parts = text.split(one.old);
  if (parts.length !== 2) throw new Error(`${one.file}: found ${parts.length - 1} times: ${one.old}`);
  return parts.join(one.new);
}
