/** Reads the node logs of a local cluster: the last lines after an error, or continuously for a terminal. */
import { cpSync, existsSync, fstatSync, mkdtempSync, readdirSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { StringDecoder } from 'node:string_decoder';
import { orElse } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Clock } from '../../ports/clock.ts';
import type { DevNode } from './layout.ts';

const pollMs = 250;
const chunkBytes = 64 * 1024;

/** The last lines of every log of the nodes. */
export function logTails(nodes: DevNode[], lines: number): string {
  return nodes
    .flatMap((node) => {
      const { log } = nodePaths(node.base);
      const names = existsSync(log) ? readdirSync(log).filter((name) => name.endsWith('.log')) : [];
      return names.map((name) => `--- ${node.nodeId} ${name}\n${tail(join(log, name), lines)}`);
    })
    .join('\n');
}

/** Copies the logs of the nodes into a new private directory in `parent`, and returns it. Throws errno errors. */
export function copyLogs(nodes: DevNode[], parent: string): string {
  const dir = mkdtempSync(join(parent, 'claudecluster-dev-logs-'));
  for (const { nodeId, base } of nodes) cpSync(nodePaths(base).log, join(dir, nodeId, 'log'), { recursive: true });
  return dir;
}

function tail(file: string, lines: number): string {
  const { text } = readFrom(file, -chunkBytes);
  return text.trimEnd().split('\n').slice(-lines).join('\n');
}

/** Writes what is added to supervisor.log and daemon.log of each node, "n1 | …", until the signal aborts. */
export async function followLogs(
  nodes: DevNode[],
  clock: Clock,
  signal: AbortSignal,
  write: (text: string) => Promise<void>,
): Promise<void> {
  const width = Math.max(...nodes.map(({ nodeId }) => nodeId.length));
  const files = nodes.flatMap(({ nodeId, base }) =>
    [join(nodePaths(base).log, 'supervisor.log'), nodePaths(base).daemonLog].map((file) => ({
      prefix: `${nodeId.padEnd(width)} | `,
      file,
      at: endOf(file),
      rest: '',
      decoder: new StringDecoder('utf8'),
    })),
  );
  for (;;) {
    for (const each of files) {
      const { bytes, end } = readFrom(each.file, each.at);
      // A file that shrank was rotated. Read the new one from its beginning.
      each.at = end < each.at ? 0 : each.at + bytes.length;
      const parts = (each.rest + each.decoder.write(bytes)).split('\n');
      each.rest = parts.pop() ?? '';
      for (const part of parts) await write(`${each.prefix}${part}\n`);
    }
    if (signal.aborted) return;
    await clock.sleep(pollMs, signal);
  }
}

function endOf(file: string): number {
  return readFrom(file, 0, 0).end;
}

/** Reads at most one chunk from offset `at` (negative: from the end). A missing file counts as empty. */
function readFrom(file: string, at: number, most = chunkBytes): { bytes: Buffer; text: string; end: number } {
  using opened = orElse(() => openFile(file, 'r'), null);
  if (opened === null) return { bytes: Buffer.alloc(0), text: '', end: 0 };
  const end = fstatSync(opened.fd).size;
  const from = at < 0 ? Math.max(0, end + at) : Math.min(at, end);
  const bytes = Buffer.alloc(Math.min(most, end - from));
  const read = readSync(opened.fd, bytes, 0, bytes.length, from);
  return { bytes: bytes.subarray(0, read), text: bytes.subarray(0, read).toString('utf8'), end };
}
