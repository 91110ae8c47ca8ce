/**
 * What root's programs say, in the journal beside the daemon's own lines: one object of JSON a line, found by the same fields.
 * A line that cannot be written, or a field that cannot be read, is left out and keeps nobody from a way back (P3).
 */

import { stderrDestination } from '../../../base/stderr.ts';
import { readWrittenOrNull } from '../../../base/written-text.ts';

/** The context of a log line, where known. */
export interface About {
  updateId?: string;
  epoch?: number;
  release?: string;
}

export type RootLog = (msg: string, about?: About) => void;

/**
 * Logs one JSON object per line, with the daemon's field names. Neither this function nor the logger throws: a failed
 * line or field is omitted, so that logging never blocks a rollback (P3).
 * @param to a file descriptor. Default: standard output, which systemd sends to the journal
 */
export function createRootLog(nodeConfig: string, wallIso: () => string, to = 1): RootLog {
  const nodeId = nodeIdIn(nodeConfig);
  const { write } = stderrDestination(to);
  return (msg, about = {}) => write(`${JSON.stringify({ time: wallIso(), nodeId, ...about, msg })}\n`);
}

/**
 * Reads nodeId in the form that `init` and `join` write. Returns undefined if the host is not a node yet or the form
 * differs. The guard runs before every start of the daemon, so it does not load a YAML parser.
 */
function nodeIdIn(nodeConfig: string): string | undefined {
  try {
    return /^nodeId: *(["']?)([\w.-]+)\1 *$/m.exec(readWrittenOrNull(nodeConfig) ?? '')?.[2];
  } catch {
    return undefined;
  }
}
