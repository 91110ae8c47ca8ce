/** Tells from the header of a program or library which system and architecture it was built for. */

export interface BinaryTarget {
  system: string;
  /** As Node.js names it, or '' if the header does not tell. */
  arch: string;
}

const elfMachines: Record<number, string> = {
  3: 'ia32',
  8: 'mips',
  21: 'ppc64',
  22: 's390x',
  40: 'arm',
  62: 'x64',
  183: 'arm64',
  243: 'riscv64',
  258: 'loong64',
};
const elfSystems: Record<number, string> = { 2: 'NetBSD', 6: 'Solaris', 9: 'FreeBSD', 12: 'OpenBSD' };
const machTypes: Record<number, string> = { 16777223: 'x64', 16777228: 'arm64' };
const windowsMachines: Record<number, string> = { 332: 'ia32', 34404: 'x64', 43620: 'arm64' };
/** A 64-bit kernel usually runs the 32-bit programs of its family. */
const alsoRuns: Record<string, string> = { x64: 'ia32', arm64: 'arm' };

/** Takes the first kilobyte of a file. Returns null for a script, and for any other file that is not a known binary. */
export function binaryTargetOf(head: Buffer): BinaryTarget | null {
  if (head.length < 64) return null;
  const magic = head.toString('hex', 0, 4);
  if (magic === '7f454c46') {
    const machine = head[5] === 2 ? head.readUInt16BE(18) : head.readUInt16LE(18);
    return { system: elfSystems[head.readUInt8(7)] ?? 'Linux', arch: elfMachines[machine] ?? '' };
  }
  if (/^c[ef]faedfe$/.test(magic)) return { system: 'macOS', arch: machTypes[head.readUInt32LE(4)] ?? '' };
  // A Java class has the magic of a universal binary, but a larger number after it.
  if (magic === 'cafebabe' && head.readUInt32BE(4) < 30) return { system: 'macOS', arch: '' };
  // A Cosmopolitan program starts with MZq and runs on Linux too.
  if (!/^4d5a(?!71)/.test(magic)) return null;
  const header = head.subarray(head.readUInt32LE(60));
  return header.length >= 6 && header.toString('latin1', 0, 4) === 'PE\0\0'
    ? { system: 'Windows', arch: windowsMachines[header.readUInt16LE(4)] ?? '' }
    : null;
}

/** Whether a Linux host can start the program. `hostArch` is undefined if the host is unknown. */
export const runsOn = ({ system, arch }: BinaryTarget, hostArch: string | undefined): boolean =>
  system === 'Linux' && (hostArch === undefined || ['', hostArch, alsoRuns[hostArch]].includes(arch));

export const targetText = ({ system, arch }: BinaryTarget): string => `${system} ${arch}`.trim();
