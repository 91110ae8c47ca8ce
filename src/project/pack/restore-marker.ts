/** Recognises the restore file of snapshots by its content, so that no name or encoding gets it into a release. */

/** Begins the file's title and its password. Either is enough, because users drop comments and change passwords. */
export const restoreMarker = 'claudecluster-restore-';
export const passwordDigits = 48;

const pattern = new RegExp(`${restoreMarker}([0-9a-f]{${passwordDigits}}|file of [a-z])`);
/** The second one also matches big-endian text, one byte later. */
const needles = [Buffer.from(restoreMarker), Buffer.from(restoreMarker, 'utf16le')];
/** The file has less than 1 kB, and may be pasted into longer notes. */
const searchedBytes = 16 * 1024;

export function isRestoreFile(content: Buffer): boolean {
  const start = content.subarray(0, searchedBytes);
  return needles.some((one) => start.includes(one)) && pattern.test(start.toString('latin1').replaceAll('\0', ''));
}
