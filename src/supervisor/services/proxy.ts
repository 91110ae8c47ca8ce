/** Runs the HAProxy of one node while it has a site, as the proxy's units do on an installed host. */

import { closeSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import { lockHolder, tryLock } from '../../base/lock.ts';
import { shorten } from '../../base/shorten.ts';
import { whenAborted } from '../../base/signals.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { openLogPipe } from '../../guard/proxy/access-log.ts';
import { haproxyArguments, isProxyNeeded, ownBinds, type ProxyHost, writeRecord } from '../../guard/proxy/files.ts';
import { prepareProxy } from '../../guard/proxy/store.ts';
import { describeExit } from '../../guard/service/start/exit.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { HostFacts } from '../../services/messages.ts';
import { listeningSockets } from '../../services/sockets.ts';
import { type Launched, launch } from './launch.ts';
import { proxyPaths, supervisorPaths } from './layout.ts';
import { proxyAddresses } from './ports.ts';

export interface SupervisedProxy {
  host: ProxyHost;
  /** Starts or stops HAProxy to match the stored sites. It waits for one attempt, and never rejects. */
  follow(): Promise<void>;
  close(): Promise<void>;
}

interface ProxyDeps {
  /** The node's base directory. */
  base: string;
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
}

const backoff = { minMs: 100, maxMs: 10_000 };
const stopMs = 2_000;
const startMs = 5_000;

const notInstalled = {
  seen: 'HAProxy is not installed',
  next: 'install HAProxy 2.6 or later: apt-get install haproxy, or dnf install haproxy',
};
const noPorts = {
  seen: 'the node has no ports for its proxy',
  next: 'run `claudecluster dev down`, then `claudecluster dev up`',
};

/** An unprivileged user's PATH often lacks the sbin directories. */
function findHaproxy(): string | undefined {
  const dirs = [...(process.env.PATH ?? '').split(delimiter), '/usr/local/sbin', '/usr/sbin'];
  return dirs.map((dir) => join(dir, 'haproxy')).find((file) => file.startsWith('/') && existsSync(file));
}

/** Why the node cannot run its proxy. Throws errno errors. */
export function findProxyProblem(
  base: string,
  program = findHaproxy,
  sockets = listeningSockets,
): HostFacts['proxyProblem'] {
  const settings = proxyAddresses(base);
  if (settings === null) return noPorts;
  if (program() === undefined) return notInstalled;
  const own = [settings.http, settings.https, settings.peer];
  const taken = sockets().find(({ port }) => own.includes(`127.0.0.1:${port}`));
  // The node's own HAProxy may start or end during this probe, and outlives its last site. So a socket is that of
  // another program only if it listens both before and after a moment without a proxy.
  if (!taken || isProxyNeeded(proxyPaths(base)) || lockHolder(supervisorPaths(base).proxyLock)) return undefined;
  if (!sockets().some(({ inode }) => inode === taken.inode)) return undefined;
  return { seen: `another program listens on port ${taken.port}`, next: 'stop it (`ss -ltnp` names it)' };
}

/** No instance runs yet, so it deletes the routes that an earlier supervisor has left. */
export function createSupervisedProxy({ base, clock, logger, env }: ProxyDeps): SupervisedProxy {
  const paths = proxyPaths(base);
  for (const dir of [paths.dir, paths.records]) quietly(() => rmSync(dir, { recursive: true, force: true }));
  let running: Launched | null = null;
  let loop: { end: AbortController; done: Promise<void>; started: Promise<void> } | null = null;
  let stopped = Promise.resolve();
  let isClosed = false;
  const host: ProxyHost = { ...paths, clock, isRunning: () => running !== null };

  /** Returns why HAProxy has ended. Throws ClusterError if it cannot start. */
  const runOnce = async (signal: AbortSignal, onStart: () => void): Promise<string> => {
    const [program, settings] = [findHaproxy(), proxyAddresses(base)];
    if (program === undefined) throw new ClusterError('refused', notInstalled.seen, notInstalled);
    if (settings === null) throw new ClusterError('refused', noPorts.seen, noPorts);
    await prepareProxy(host, { settings, binds: ownBinds(settings) });
    let alert = '';
    const onLines = (lines: string[]): void => {
      for (const line of lines) logger.info({ line }, 'haproxy');
      alert ||= lines.find((line) => line.includes('[ALERT]')) ?? '';
    };
    const argv = [program, ...haproxyArguments];
    const { proxyMark: mark, proxyMain } = supervisorPaths(base);
    const socket = openLogPipe(paths);
    const launched = launch({ argv, cwd: paths.dir, env, limits: {}, mark, socket, clock, onLines });
    closeSync(socket);
    running = launched;
    quietly(() => writeFileSync(proxyMain, JSON.stringify(launched.family.main)));
    void untilListening(settings.http, () => running === launched).then(onStart);
    const exit = await Promise.race([launched.exited, whenAborted(signal).then(() => null)]);
    running = null;
    quietly(() => rmSync(proxyMain));
    await launched.end(() => stopMs);
    return exit === null ? '' : [describeExit({ how: 'itself', ...exit }), alert].filter(Boolean).join(': ');
  };

  const untilListening = async (address: string, isAlive: () => boolean): Promise<void> => {
    const listens = (): boolean => listeningSockets().some(({ port }) => address.endsWith(`:${port}`));
    for (const untilMs = clock.nowMs() + startMs; isAlive() && clock.nowMs() < untilMs; await clock.sleep(20))
      if (orElse(listens, true)) return;
  };

  const keepRunning = async (signal: AbortSignal, onStart: () => void): Promise<void> => {
    // The proxy must also start on a full disk.
    const lock = orElse(() => tryLock(supervisorPaths(base).proxyLock, 'run the proxy'), null);
    for (let pauseMs = backoff.minMs; !signal.aborted; pauseMs = Math.min(2 * pauseMs, backoff.maxMs)) {
      const sinceMs = clock.nowMs();
      const why = await runOnce(signal, onStart).catch((thrown: unknown) => {
        const { message, detail } = asClusterError(thrown);
        return [message, detail.next].filter(Boolean).join('; ');
      });
      if (signal.aborted) break;
      logger.error({ why }, 'the proxy has ended; starting it again');
      const problem = shorten(`the proxy does not run: ${why}; see ${supervisorPaths(base).log}`, 500);
      quietly(() => writeRecord(paths, 'failure', { problem }));
      onStart();
      if (clock.nowMs() - sinceMs >= backoff.maxMs) pauseMs = backoff.minMs;
      await clock.sleep(pauseMs, signal);
    }
    if (lock?.held) lock.release();
    onStart();
  };

  const follow = (): Promise<void> => {
    if (isClosed || !isProxyNeeded(paths)) {
      loop?.end.abort();
      stopped = loop?.done ?? stopped;
      loop = null;
      return stopped;
    }
    if (loop === null) {
      const [end, first] = [new AbortController(), new AbortController()];
      const done = stopped.then(() => keepRunning(end.signal, () => first.abort()));
      loop = { end, done, started: whenAborted(first.signal) };
    }
    return loop.started;
  };

  return {
    host,
    follow,
    close() {
      isClosed = true;
      return follow();
    },
  };
}
