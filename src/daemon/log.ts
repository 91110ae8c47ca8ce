/** A node's log: JSON lines on standard error, each with the nodeId. */
import { fstatSync } from 'node:fs';
import { type DestinationStream, type Logger, pino } from 'pino';
import type { NodeConfig } from '../config/node.ts';

/**
 * Creates the logger. Another node's id is logged as `about`, because JSON parsers keep only the last of duplicate
 * keys.
 */
export function createLog(
  { nodeId, logLevel }: Pick<NodeConfig, 'nodeId' | 'logLevel'>,
  to: DestinationStream,
): Logger {
  const log = (fields: Record<string, unknown>): Record<string, unknown> => {
    const { nodeId: named, ...rest } = fields;
    return named === undefined || named === nodeId ? rest : { about: named, ...rest };
  };
  return pino({ level: logLevel, base: { nodeId }, formatters: { log } }, to);
}

/** The syslog priority of each pino level, for `journalctl --priority`. */
const priorities = [
  { from: 60, priority: 2 },
  { from: 50, priority: 3 },
  { from: 40, priority: 4 },
  { from: 30, priority: 6 },
];

/**
 * Prefixes each line with its priority, which systemd strips (sd-daemon(3)).
 * @param to a stream that goes to the systemd journal
 */
export function withPriorities(to: DestinationStream): DestinationStream {
  return {
    write(line) {
      const level = Number(/^\{"level":(\d+)/.exec(line)?.[1] ?? 30);
      to.write(`<${priorities.find(({ from }) => level >= from)?.priority ?? 7}>${line}`);
    },
  };
}

/** True if `fd` is connected to the systemd journal (JOURNAL_STREAM in systemd.exec(5)). */
export function isJournal(fd: number, { JOURNAL_STREAM: stream }: NodeJS.ProcessEnv): boolean {
  if (!stream) return false;
  const { dev, ino } = fstatSync(fd);
  return stream === `${dev}:${ino}`;
}
