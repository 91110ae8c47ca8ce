/**
 * Starts `web` on a copy, for the steps 'start' and 'rehearse', and prepares the copy for 'command'. The copy has the service's real secrets, so with a network
 * it could send mail or charge cards.
 */

import { once } from 'node:events';
import { chmodSync, mkdirSync, readlinkSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { checkHealth, healthOf, innerPortOf } from '../../../agent/services/health/checks.ts';
import { type CheckOutcome, probeLoopback } from '../../../agent/services/health/probe.ts';
import { orElse } from '../../../base/files.ts';
import { withSignals } from '../../../base/signals.ts';
import { realTimers, within } from '../../../base/within.ts';
import { imageRoot } from '../../../ports/images.ts';
import type { CheckSign, ServiceSpec } from '../../../ports/services.ts';
import { hasOverlay } from '../../../release/image-settings.ts';
import { sharedLink } from '../../../release/tree-hash.js';
import { buildPath } from '../../../services/build-protocol.ts';
import { dataRoot, type EarlierData } from '../../../services/data.ts';
import type { Accesses } from '../../../services/database-access.ts';
import { engines } from '../../../services/databases.ts';
import { listenersBeside } from '../../../services/inner-network.ts';
import type { NetworkPlan } from '../../../services/network.ts';
import type { RehearsedRelease, Step } from '../../../services/snapshots/steps.ts';
import { hasPort, hasWeb } from '../../../services/spec.ts';
import { startRelay } from '../../databases/relay.ts';
import { startDatabase } from '../../databases/start.ts';
import { besideProcess } from '../../image/enter.ts';
import { temporarySettings } from './postgres.ts';
import { type Application, type Ending, prepareApplication, runCommand, runTool } from './programs.ts';
import { directoryIn } from './unpack.ts';

const pollMs = 50;
/** Without a health check, `web` must stay up for this long. */
const stayUpMs = 5_000;
/** The copy has a low priority and no caches, so it gets this multiple of the manifest's time. */
const patience = 2;
/** In this time `web` can remove the locks that would stop the next start. */
const graceMs = 3_000;
const networkErrors =
  /ENETUNREACH|EAI_AGAIN|ENOTFOUND|ECONNREFUSED|EADDRNOTAVAIL|network is unreachable|name resolution|connection refused|no such host|cannot assign requested address/i;

/** Viewers see the result, so it quotes nothing else of the output. */
export const networkErrorIn = (output: string[]): string | undefined => networkErrors.exec(output.join('\n'))?.[0];

/** systemd ignores PrivateNetwork= where it cannot create a namespace, as in many containers. */
export function isIsolated(hostNetwork: string): boolean {
  const isOther = (): boolean => /^net:\[\d+\]$/.test(hostNetwork) && readlinkSync('/proc/self/ns/net') !== hostNetwork;
  return orElse(() => isOther() && Object.keys(networkInterfaces()).join() === 'lo', false);
}

/**
 * Gives a release its data directories, and the paths of its build, which the sandbox leads to `built/` of the copy.
 * An image writes to `overlay`. By default that is its own tree, because a restored release is a copy already.
 */
export function enterRelease(
  copy: string,
  release: RehearsedRelease,
  { earlier, overlay = join(release.dir, imageRoot) }: { earlier?: EarlierData; overlay?: string | undefined } = {},
): Application {
  const { dir, spec } = release;
  const link = join(copy, 'built', basename(buildPath), spec.built?.output ?? '');
  rmSync(join(copy, 'built'), { recursive: true, force: true });
  mkdirSync(dirname(link), { recursive: true });
  symlinkSync(dir, link);
  const application = prepareApplication(release, join(copy, 'state'), dir, earlier);
  const { image } = application;
  return image && hasOverlay(dir) ? { ...application, image: { ...image, overlay } } : application;
}

/** Turns the copy into a base directory, in which the release's links to `data` work. Returns the release's new place. */
export async function layOut(copy: string, state: string, spec: ServiceSpec, signal: AbortSignal): Promise<string> {
  const [from, release] = [directoryIn(copy, 'release'), join(directoryIn(copy, 'releases'), 'tested')];
  chmodSync(from, 0o755);
  renameSync(from, release);
  symlinkSync(release, from);
  symlinkSync(dataRoot(state), join(copy, sharedLink));
  for (const path of spec.writable ?? []) await runTool(['chmod', '-R', 'u+w', directoryIn(release, path)], { signal });
  return release;
}

const planOf = ({ image }: Application): NetworkPlan | undefined =>
  image?.network?.kind === 'own' ? image.network.plan : undefined;

/** Where the copy's checks reach `web`. */
export const portOnCopy = (env: Application['env'], network: NetworkPlan | undefined): number =>
  network?.door ?? Number(env.PORT);

async function runWeb(web: Application, signal: AbortSignal, onSpawn: (pid: number) => void): Promise<Ending> {
  if (!web.spec.socket) return runCommand(web.spec.run, web, signal, { graceMs, onSpawn });
  const server = createServer().listen(portOnCopy(web.env, planOf(web)));
  await once(server, 'listening');
  const socket = (server as unknown as { _handle: { fd: number } })._handle.fd;
  const ended = runCommand(web.spec.run, web, signal, { socket, graceMs, onSpawn });
  server.close();
  return ended;
}

async function check(web: Application, pid: number, domains: string[]): Promise<CheckOutcome> {
  const { spec, env } = web;
  const health = healthOf(spec, domains);
  const argv = health.kind === 'exec' ? health.argv : [];
  const host = {
    // No other program is in this namespace.
    listener: async () => ({ owner: 'nobody' as const, ownPorts: [] }),
    innerListeners: () => listenersBeside(pid, planOf(web)?.passages.map(({ port }) => port) ?? []),
    execCheck: (_name: string, timeoutMs: number) =>
      runCommand(argv, besideProcess(web, pid), AbortSignal.timeout(timeoutMs), { entry: 'direct' }),
  };
  const port = hasPort(spec) ? portOnCopy(env, planOf(web)) : null;
  const request = {
    name: spec.name,
    health,
    port,
    ownsSocket: true,
    isProxied: spec.domain !== undefined,
    inner: innerPortOf(spec),
  };
  return checkHealth({ host, probe: probeLoopback }, request);
}

export interface WebTrial {
  domains: string[];
  signal: AbortSignal;
  /** Gets each failed health check, and may end the wait early. */
  givesUp?: ((seen: string, waitedMs: number) => boolean) | undefined;
}

/** Returns '' or why `web` is not healthy, whether it still runs, and how its last check has failed. */
async function awaitHealth(
  web: Application,
  pid: number,
  trial: WebTrial,
  ended: Promise<Ending>,
): Promise<[string, boolean, CheckSign?]> {
  const [sinceMs, limitMs] = [performance.now(), patience * web.spec.readyMs];
  for (let waitMs = web.spec.health.kind === 'process' ? stayUpMs : pollMs; ;) {
    const ending = await within(realTimers, waitMs, ended);
    if (ending !== null) return [`ended (${ending.failure || 'exit code 0'})`, false];
    const { passed, seen, cause, silentPort } = await check(web, pid, trial.domains);
    if (passed) return ['', true];
    const waitedMs = Math.min(limitMs, performance.now() - sinceMs);
    if (trial.givesUp?.(seen, waitedMs) || waitedMs === limitMs)
      return [
        `did not become healthy within ${Math.round(waitedMs / 1000)}s (last: ${seen})`,
        true,
        { cause, silentPort },
      ];
    waitMs = Math.min(1_000, pollMs + waitedMs / 20);
  }
}

/** Calls `work` once `web` is healthy or has failed. Returns its last lines after it has stopped. */
export async function withWeb(
  web: Application,
  trial: WebTrial,
  work: (failure: string, isRunning: boolean, sign?: CheckSign) => unknown,
): Promise<string[]> {
  const over = new AbortController();
  const { promise: spawned, resolve: onSpawn } = Promise.withResolvers<number>();
  const ended = withSignals([trial.signal, over.signal], (both) => runWeb(web, both, onSpawn));
  const pid = await Promise.race([spawned, ended.then(() => 0)]);
  await awaitHealth(web, pid, trial, ended)
    .then((health) => work(...health))
    .finally(() => over.abort());
  const { output } = await ended;
  trial.signal.throwIfAborted();
  return output;
}

/** Runs these databases of a copy during `work`. */
export async function withDatabases<T>(
  state: string,
  databases: Accesses,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  const engine = engines.find(({ kind }) => databases[kind]);
  const access = engine && databases[engine.kind];
  if (!engine || !access) return work();
  const database = await startDatabase(engine, state, { access, signal, settings: temporarySettings });
  let freePort = (): void => {};
  try {
    freePort = await startRelay({ port: access.port }, async () => database.endpoint());
    return await withDatabases(state, { ...databases, [engine.kind]: undefined }, signal, work);
  } finally {
    freePort();
    await database.stop();
  }
}

export const start: Step<'start'> = async ({ order, dirs: { copy } }, { signal }) => {
  const { spec, env, network, hostNetwork, domains, databases = {} } = order;
  if (!hasWeb(spec)) return { started: false, why: 'the service has no process `web`' };
  if (spec.static) return { started: false, why: 'a static site does not read its data' };
  if (!isIsolated(hostNetwork))
    return { started: false, why: 'this host cannot give the test a network namespace of its own' };
  const state = directoryIn(copy, 'state');
  const web = enterRelease(copy, { dir: await layOut(copy, state, spec, signal), spec, env, network });
  let failure = '';
  const run = () => withWeb(web, { domains, signal }, (why) => (failure = why));
  const output = await withDatabases(state, databases, signal, run);
  if (failure === '') return { started: true, why: '' };
  const error = networkErrorIn(output);
  const why = error ? `web needs the network (${error}): it ${failure}` : `without a network, web ${failure}`;
  return { started: false, why, output };
};
