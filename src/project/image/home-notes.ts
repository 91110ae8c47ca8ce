/** The notes about an image whose HOME is not its user's home. A client or a host writes the first, and the client the second. */
import { imageState } from '../../ports/images.ts';

const opening = `HOME is ${imageState}, so the application may not find`;

/** @param edits the changes of the manifest, each of which can follow "To use that home," */
export const noteOnHome = (found: string, home: string, edits: string[]): string =>
  `${opening} ${found} in its user's home ${home}. To use that home, ${edits.join(', and ')}.`;

export const isNoteOnHome = (note: string): boolean => note.startsWith(opening);

export const noteOnOldHome = (service: string): string =>
  `${service} is already deployed, so the files that it has written in its old HOME would stay behind in ${imageState}. Before you change HOME, list them: \`claudecluster run ${service} -- ls -A ${imageState}\``;
