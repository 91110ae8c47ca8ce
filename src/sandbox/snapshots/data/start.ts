/** The step 'start'. The copy has the service's real secrets, so with a network it could send mail or charge cards. */

import { once } from 'node:events';
import { chmodSync, readlinkSync, renameSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { checkHealth, healthOf } from '../../../agent/services/checks.ts';
import { probeLoopback } from '../../../agent/services/probe.ts';
import { orElse } from '../../../base/files.ts';
import { withSignals } from '../../../base/signals.ts';
import { realTimers, within } from '../../../base/within.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { sharedLink } from '../../../release/tree-hash.js';
import { createData, dataRoot } from '../../../services/data.ts';
import { hasDatabase } from '../../../services/postgres.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { hasPort, hasWeb, startDirectory } from '../../../services/spec.ts';
import { startRelay } from '../../postgres/relay.ts';
import { startServer } from '../../postgres/server.ts';
import { temporarySettings } from './postgres.ts';
import { type Application, type Ending, runCommand, runTool } from './programs.ts';
import { directoryIn } from './unpack.ts';

const pollMs = 250;
/** Without a health check, `web` must stay up for this long. */
const stayUpMs = 5_000;
/** The copy has a low priority and no caches, so it gets this multiple of the manifest's time. */
const patience = 2;
const networkErrors =
  /ENETUNREACH|EAI_AGAIN|ENOTFOUND|ECONNREFUSED|EADDRNOTAVAIL|network is unreachable|name resolution|connection refused|no such host|cannot assign requested address/i;

/** systemd ignores PrivateNetwork= where it cannot create a namespace, as in many containers. */
function isIsolated(hostNetwork: string): boolean {
  if (!/^net:\[\d+\]$/.test(hostNetwork) || readlinkSync('/proc/self/ns/net') === hostNetwork) return false;
  return Object.keys(networkInterfaces()).join() === 'lo';
}

/** Turns the copy into a base directory, in which the release's links to `data` work. Returns the release's new place. */
async function layOut(copy: string, state: string, spec: ServiceSpec, signal: AbortSignal): Promise<string> {
  const [from, release] = [directoryIn(copy, 'release'), join(directoryIn(copy, 'releases'), 'tested')];
  chmodSync(from, 0o755);
  renameSync(from, release);
  symlinkSync(release, from);
  symlinkSync(dataRoot(state), join(copy, sharedLink));
  createData(state, spec);
  for (const path of spec.writable ?? []) await runTool(['chmod', '-R', 'u+w', directoryIn(release, path)], { signal });
  return release;
}

async function runWeb(web: Application, signal: AbortSignal): Promise<Ending> {
  if (!web.spec.socket) return runCommand(web.spec.run, web, signal);
  const server = createServer().listen(Number(web.env.PORT));
  await once(server, 'listening');
  const ended = runCommand(web.spec.run, web, signal, (server as unknown as { _handle: { fd: number } })._handle.fd);
  server.close();
  return ended;
}

/** Returns '', or why the check failed. */
async function check(web: Application, domains: string[]): Promise<string> {
  const { spec, env } = web;
  const health = healthOf(spec, domains);
  const host = {
    // No other program is in this namespace.
    listener: async () => ({ owner: 'nobody' as const, ownPorts: [] }),
    execCheck: async (_name: string, timeoutMs: number) =>
      (await runCommand(health.kind === 'exec' ? health.argv : [], web, AbortSignal.timeout(timeoutMs))).failure,
  };
  const port = hasPort(spec) ? Number(env.PORT) : null;
  const request = { name: spec.name, health, port, ownsSocket: true, isProxied: spec.domain !== undefined };
  return (await checkHealth({ host, probe: probeLoopback }, request)).seen;
}

/** Returns '', or why `web` is not healthy. */
async function awaitHealth(web: Application, domains: string[], ended: Promise<Ending>): Promise<string> {
  const limitMs = patience * web.spec.readyMs;
  const untilMs = performance.now() + limitMs;
  for (let waitMs = web.spec.health.kind === 'process' ? stayUpMs : pollMs; ; waitMs = pollMs) {
    const ending = await within(realTimers, waitMs, ended);
    if (ending !== null) return `ended (${ending.failure || 'exit code 0'})`;
    const seen = await check(web, domains);
    if (seen === '') return '';
    if (performance.now() > untilMs) return `did not become healthy within ${limitMs / 1000}s (last: ${seen})`;
  }
}

export const start: Step<'start'> = async ({ order, dirs: { copy } }, { signal }) => {
  const { spec, env, hostNetwork, domains, database: access } = order;
  if (!hasWeb(spec)) return { started: false, why: 'the service has no process `web`' };
  if (spec.static) return { started: false, why: 'a static site does not read its data' };
  if (!orElse(() => isIsolated(hostNetwork), false))
    return { started: false, why: 'this host cannot give the test a network namespace of its own' };
  const state = directoryIn(copy, 'state');
  const web = { spec, env, cwd: join(await layOut(copy, state, spec, signal), startDirectory(spec)) };
  const database = hasDatabase(state)
    ? await startServer(state, { access, settings: temporarySettings, signal })
    : null;
  const over = new AbortController();
  let freePort = (): void => {};
  try {
    if (database && access) freePort = await startRelay({ port: access.port }, async () => database.endpoint());
    const ended = withSignals([signal, over.signal], (both) => runWeb(web, both));
    const failure = await awaitHealth(web, domains, ended).finally(() => over.abort());
    const { output } = await ended;
    signal.throwIfAborted();
    if (failure === '') return { started: true, why: '' };
    // Viewers see the reason, so it quotes nothing else of the output.
    const error = networkErrors.exec(output.join('\n'))?.[0];
    const why = error ? `web needs the network (${error}): it ${failure}` : `without a network, web ${failure}`;
    return { started: false, why, output };
  } finally {
    freePort();
    await database?.stop();
  }
};
