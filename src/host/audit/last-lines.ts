/** The end of a node's audit: whole for who reads its files, and what may cross the network for who asks from elsewhere. */
import { readFile } from 'node:fs/promises';
import { auditFiles } from './files.ts';
import { type AuditLine, parseLine } from './line.ts';

/** Remote callers may poll often, so only this many of the newest files are read for them. */
const filesMost = 2;

/** Returns every complete line of a file verbatim. Throws errno errors. */
export async function wholeLines(path: string): Promise<string[]> {
  return (await readFile(path, 'utf8')).split('\n').filter((text) => parseLine(text) !== null);
}

/** Returns the last lines, oldest first. Throws errno errors. */
export async function lastLines(dir: string, count: number): Promise<string[]> {
  const lines: string[] = [];
  for (const { path } of (await auditFiles(dir)).toReversed()) {
    if (lines.length < count) lines.unshift(...(await wholeLines(path)));
  }
  return lines.slice(-count);
}

/**
 * Returns recent changes and refusals for remote callers: one line per call, in its latest state. Omits the node
 * commands of updates, and all command lines, which may contain secrets of this host. Throws errno errors.
 */
export async function lastChanges(dir: string, count: number): Promise<AuditLine[]> {
  const calls = new Map<string, AuditLine>();
  const files = (await auditFiles(dir)).slice(-filesMost);
  for (const { path } of files) {
    for (const text of await wholeLines(path)) {
      const line = parseLine(text);
      if (line === null || line.who.startsWith('node/')) continue;
      const { call = `line ${line.seq}`, method, what } = line;
      calls.set(call, { ...line, what: method === 'ExecuteTask' ? 'a command' : what });
    }
  }
  return [...calls.values()].slice(-count);
}
