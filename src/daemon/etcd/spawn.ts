/** The process of etcd: how it begins, why it ended, and a log that stays within its bounds. */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, copyFileSync, openSync, readFileSync, statSync, truncateSync } from 'node:fs';
import { z } from 'zod';
import { quietly } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { comparingVariables, etcdVariables } from './argv.ts';

export interface EtcdProgram {
  binary: string;
  /** Returns `etcdArgv`. Called before every start, because only the first one is a bootstrap. */
  argv: () => string[];
  /**
   * Whether this start checks for damaged data. It must not if a release would be blamed for the failure (P10).
   * Default: false.
   */
  comparesData?: () => boolean;
  /** log/etcd.log. */
  logFile: string;
  /** Bytes of log kept, twice (etcd.log and etcd.log.1). Default 8 MiB. */
  logMaxBytes?: number;
  logger: Logger;
}

/**
 * Variables that etcd must not inherit: ETCD_* would change its settings, and the proxy variables would reroute the
 * traffic between members.
 */
const isStray = (name: string): boolean =>
  /^ETCD_(?!UNSUPPORTED_ARCH$)/.test(name) || /^(https?|all|no|grpc)_proxy$/i.test(name);

/** Starts etcd in the daemon's process group, so that killing the group kills it too. */
export function spawnEtcd(options: EtcdProgram): ChildProcess {
  const log = openSync(options.logFile, 'a', 0o600);
  try {
    const kept = Object.entries(process.env).filter(([name]) => !isStray(name));
    const compares = options.comparesData?.() ? comparingVariables : {};
    const env = { ...Object.fromEntries(kept), ...etcdVariables, ...compares };
    return spawn(options.binary, options.argv(), { stdio: ['ignore', log, log], env });
  } finally {
    closeSync(log);
  }
}

/** Resolves with the exit reason and etcd's own error, because its log may be deleted, as after a failed `init`. */
export function whyEnded(child: ChildProcess, logFile: string): Promise<string> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, signal) =>
      resolve(signal ? `signal ${signal}` : `exit code ${code}${lastWords(logFile)}`),
    );
  });
}

const givingUp = z.looseObject({ level: z.enum(['fatal', 'panic']), error: z.string() });

/** Returns '' if the last line of the log is unreadable or is no fatal error. */
function lastWords(logFile: string): string {
  let last = '';
  quietly(() => {
    last = readFileSync(logFile, 'utf8').trimEnd().split('\n').at(-1) ?? '';
  });
  const parsed = parseAs(last, givingUp);
  return 'value' in parsed ? `, ${parsed.value.error.slice(0, 300)}` : '';
}

/** etcd writes in append mode, so its log can be copied and cut while it runs. */
export async function trimLog(options: EtcdProgram, clock: Clock, life: AbortSignal): Promise<void> {
  const maxBytes = options.logMaxBytes ?? 8 * 1024 * 1024;
  while (!life.aborted) {
    try {
      if (statSync(options.logFile).size > maxBytes) {
        copyFileSync(options.logFile, `${options.logFile}.1`);
        truncateSync(options.logFile);
      }
    } catch (error) {
      options.logger.warn({ error: String(error) }, 'cannot rotate the log of etcd');
    }
    await clock.sleep(10_000, life);
  }
}
