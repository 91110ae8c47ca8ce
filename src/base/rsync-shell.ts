/** The remote shell through which a process of ours carries the stream of an rsync that it has started. */
import type { Readable } from 'node:stream';
import { ClusterError } from '../errors.ts';

/** rsync needs a program as its remote shell. This one passes its arguments and input to descriptor 3, and prints 4. */
export const relayingShell = [
  'sh',
  '-c',
  'exec 2>/dev/null 5<&0; echo "$@" >&3; cat <&5 >&3 & exec cat <&4 5<&-',
  'rsh',
];

/**
 * Quotes a command for `--rsh`. rsync splits it at spaces, and reads a doubled quote inside quotes as a literal one.
 * Throws ClusterError 'usage' for an empty command.
 */
export function rshOption(command: string[]): string {
  if (command.length === 0) throw new ClusterError('usage', 'the remote shell of rsync is empty');
  return `--rsh=${command.map((word) => `'${word.replaceAll("'", "''")}'`).join(' ')}`;
}

/** Limit for the arguments that rsync appends to its `-e` command. */
const lineBytesMax = 4096;

/** Reads the first line of a stream and leaves the rest unread. Returns null if there is none. */
export async function firstLine(stream: Readable): Promise<string | null> {
  let text = Buffer.alloc(0);
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    text = Buffer.concat([text, chunk as Buffer]);
    const end = text.indexOf('\n');
    if (end < 0 && text.length <= lineBytesMax) continue;
    if (end < 0) return null;
    stream.unshift(text.subarray(end + 1));
    return text.subarray(0, end).toString('utf8');
  }
  return null;
}
