/** A change of the text of one file of src/ before it is bundled. */
export interface Replacement {
  /** Path from the root of the repository. */
  file: string;
  old: string;
  new: string;
  /** The replacement passes values instead of JSON, so a mixed world cannot use it. */
  passesValues?: true;
}
