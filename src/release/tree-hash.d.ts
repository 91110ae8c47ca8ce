export interface TreeEntry {
  /** Relative to the root, as bytes. */
  path: Buffer;
  kind: 'file' | 'dir' | 'link';
  /** A file's `mode & 0o7777`; 0 for the others. */
  mode: number;
  /** Bytes of a file; 0 for the others. */
  size: number;
  /** Hex: SHA-256 of a file's content, or a link's target; '' for a directory. */
  content: string;
}

export interface TreeHash {
  /** 64 lower-case hex. */
  hash: string;
  /** Sum of the files' sizes. */
  totalBytes: number;
  /** Sorted by the bytes of the path. */
  entries: TreeEntry[];
}

export class TreeError extends Error {
  code: 'release-invalid';
  detail: { seen?: string; wanted?: string; next?: string };
  constructor(message: string, detail?: { seen?: string; wanted?: string; next?: string });
}

/** A release of claudecluster itself, or of a service. */
export type TreeKind = 'daemon' | 'service';
export const hostDirectories: readonly string[];
export const serviceStampFile: string;
export const sharedLink: string;
export function dataLinkTarget(path: string): string;
export function hashServiceTree(dir: string): Promise<TreeHash>;
export function hashServiceTreeSync(dir: string): TreeHash;

export function printable(bytes: Buffer): string;
export function hashTree(dir: string): Promise<TreeHash>;
/** The hash over entries in the order of their paths; `digest`: SHA-256 of a file's content, `target` of a link. */
export function sum(
  entries: (Omit<TreeEntry, 'content'> & { digest?: Buffer; target: Buffer | null })[],
  treeKind?: TreeKind,
): TreeHash;
export function recordOf(path: Buffer, entry: Omit<TreeEntry, 'path'>): Buffer;
export function hashRecords(records: Buffer, treeKind: TreeKind): string;
export function checkServiceLinks(links: { path: Buffer; kind: 'link'; target: Buffer }[]): void;
/** Runs synchronous steps, with a turn of the event loop every few milliseconds. */
export function inSlices<T>(steps: Generator<unknown, T>): Promise<T>;
export function hashTreeSync(dir: string): TreeHash;

/** Hashes one file, without following a link. Throws errno errors. */
export function digestFile(full: string | Buffer): Promise<{ digest: Buffer; size: number }>;
