/** Verifies the hash chain of a node's audit log, and compares it with the hashes in the store. */
import { readFile } from 'node:fs/promises';
import { type AuditFile, auditFiles } from './files.ts';
import { type AuditHead, type AuditLine, hashOfLine, noHash, parseLine } from './line.ts';

export interface AuditCheck {
  /** The first line's number and the last line; null if the log is empty. */
  first: number | null;
  last: AuditHead | null;
  /** The number of lines left incomplete by a power failure or a full disk. */
  torn: number;
  /** The number of lines compared with the store. */
  compared: number;
  /** The first problem found, or null if the log is intact. */
  broken: AuditBreak | null;
}

export interface AuditBreak {
  /** FILE:LINE, or the directory. */
  at: string;
  why: string;
}

interface Scan extends AuditCheck {
  /** According to the chain, the node itself removed the lines up to this number. */
  dropped: number;
  /** The position of unparsable text that no later line has marked as torn yet. */
  odd: string | null;
  /** `FILE:LINE` of the last complete line. */
  at: string;
}

/**
 * Throws errno errors for unreadable files.
 * @param heads this node's audit heads from the store, oldest first
 */
export async function checkAudit(dir: string, heads: readonly AuditHead[]): Promise<AuditCheck> {
  const seen = new Map(heads.map((head) => [head.seq, head.hash]));
  const scan: Scan = { first: null, last: null, torn: 0, compared: 0, broken: null, dropped: 0, odd: null, at: dir };
  for (const file of await auditFiles(dir)) {
    if (scan.broken === null) await scanFile(scan, file, seen);
  }
  scan.broken ??= checkEnds(scan, heads.at(-1), dir);
  const { first, last, torn, compared, broken } = scan;
  return { first, last, torn, compared, broken };
}

async function scanFile(scan: Scan, { path }: AuditFile, seen: ReadonlyMap<number, string>): Promise<void> {
  const lines = (await readFile(path, 'utf8')).split('\n');
  if (lines.at(-1) === '') lines.pop();
  for (const [index, text] of lines.entries()) {
    const at = `${path}:${index + 1}`;
    const line = parseLine(text);
    if (line === null) {
      scan.odd ??= at;
      continue;
    }
    const hash = hashOfLine(text);
    const why = checkLink(scan, line) ?? checkAgainstStore(line, hash, seen);
    if (why !== null) {
      scan.broken = { at: scan.odd ?? (why.before ? scan.at : at), why: why.text };
      return;
    }
    if (scan.odd !== null) scan.torn += 1;
    if (seen.has(line.seq)) scan.compared += 1;
    scan.odd = null;
    scan.at = at;
    scan.first ??= line.seq;
    scan.last = { seq: line.seq, hash };
    scan.dropped = Math.max(scan.dropped, line.dropped ?? 0);
  }
}

/** `before` is true if the problem is in the previous line. */
type ChainProblem = { text: string; before: boolean };

function checkLink({ last, odd }: Scan, line: AuditLine): ChainProblem | null {
  if (odd !== null && line.torn !== true) return { text: 'this line is no longer readable', before: true };
  if (last === null) {
    const isFirst = line.seq > 1 || line.prev === noHash;
    return isFirst ? null : { text: 'line 1 refers to a previous line', before: false };
  }
  if (line.seq !== last.seq + 1) {
    return { text: `line ${line.seq} follows line ${last.seq}: the lines between them are missing`, before: false };
  }
  if (line.prev === last.hash) return null;
  return { text: `line ${last.seq} was changed after line ${line.seq} had been written`, before: true };
}

function checkAgainstStore({ seq }: AuditLine, hash: string, seen: ReadonlyMap<number, string>): ChainProblem | null {
  if (!seen.has(seq) || seen.get(seq) === hash) return null;
  return {
    text: `line ${seq} is not the one that the cluster has seen: it or an earlier line was rewritten`,
    before: false,
  };
}

/** Detects missing lines at the start and end of the log, which the chain alone cannot show. */
function checkEnds({ first, last, dropped, at }: Scan, head: AuditHead | undefined, dir: string): AuditBreak | null {
  if (first !== null && first > dropped + 1) {
    return { at: dir, why: `lines ${dropped + 1} to ${first - 1} are missing, and the node did not remove them` };
  }
  if (head === undefined || (last !== null && last.seq >= head.seq)) return null;
  return { at, why: `the cluster has seen line ${head.seq}, but the last one here is ${last?.seq ?? 'none'}` };
}
