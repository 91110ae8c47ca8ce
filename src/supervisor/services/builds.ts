/** Runs the builds of one service, as their units do on an installed host, but without a sandbox. */
import { spawn } from 'node:child_process';
import { Socket } from 'node:net';
import { setPriority, totalmem } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { readBootId, readStat } from '../../base/boot.ts';
import { quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import type { BuildPlan, BuildRunner } from '../../guard/service/ports.ts';
import type { Clock } from '../../ports/clock.ts';
import { discard, emptyTrash } from '../../release/trash.ts';
import type { BuildHost } from '../../sandbox/build/serve.ts';
import { defaultPath } from '../../services/environment.ts';
import {
  endFamily,
  type Family,
  markVariable,
  membersOf,
  scanProcesses,
  usageOf,
} from '../../services/process-tracking.ts';
import type { BuildEnd } from '../../services/service-host.ts';
import { listenForDaemon, runSocket } from './runs.ts';

export interface BuildDeps {
  /** The service's base directory. It also holds the cache, so removing the service deletes that. */
  base: string;
  /** Returns the arguments that start `serveInheritedBuild`. */
  argv(): string[];
  /** Added to the environment of every process. */
  env: Record<string, string>;
  clock: Clock;
}

const pollMs = 500;
const socketFd = 3;
/** With the lowest priority, a build on a busy machine would not even start. */
const nice = 10;

const inherited = [
  ...['NODEJS_ORG_MIRROR', 'npm_config_registry', 'NPM_CONFIG_REGISTRY', 'PIP_INDEX_URL', 'UV_DEFAULT_INDEX'],
  ...['GOPROXY', 'GOSUMDB', 'BUNDLE_MIRROR__ALL'],
  ...['HTTPS_PROXY', 'HTTP_PROXY', 'NO_PROXY', 'https_proxy', 'http_proxy', 'no_proxy', 'NODE_EXTRA_CA_CERTS'],
];

/** The mirrors and proxies of the user who ran `dev up`. They reach builds, and no application. */
export const networkVariables = (): Record<string, string> =>
  Object.fromEntries(inherited.flatMap((name) => (process.env[name] ? [[name, process.env[name]]] : [])));

const workDirOf = (base: string): string => join(base, 'build', 'work');
const cacheDirOf = (base: string): string => join(base, 'build', 'cache');
const endFileOf = (base: string): string => join(nodePaths(base).run, 'build-end.json');

/** Returns null unless that build is the last one that has ended. */
export function readBuildEnd(base: string, id: string): BuildEnd | null {
  const fields = readFields(endFileOf(base));
  return fields.id === id ? (fields.end as BuildEnd) : null;
}

export function createSupervisedBuilds(deps: BuildDeps): BuildRunner & { close(): Promise<void> } {
  const { base } = deps;
  let latest: { id: string; over: AbortController; ended: Promise<void> } | null = null;
  /** It also removes what a build of a killed supervisor has left. */
  const close = async (): Promise<void> => {
    latest?.over.abort({ cause: 'other', why: 'it was stopped' } satisfies BuildEnd);
    await (latest?.ended ?? removeWork(base));
  };
  return {
    async start(plan) {
      if (latest?.id === plan.id) return;
      // The daemon runs one build at a time, so an earlier one has lost its daemon.
      await close();
      const over = new AbortController();
      const { daemon } = await listenForDaemon(runSocket(base, plan.id), over.signal);
      latest = { id: plan.id, over, ended: follow(deps, plan, daemon, over) };
    },
    stop: async (id) => (latest?.id === id ? close() : undefined),
    caches: () => [cacheDirOf(base)],
    close,
  };
}

async function removeWork(base: string): Promise<void> {
  await discard(base, workDirOf(base)).catch(() => {});
  void emptyTrash(base);
}

/** Enforces the limits, and ends all processes of the build. The reason of `over` is its `BuildEnd`. Never rejects. */
async function follow(deps: BuildDeps, plan: BuildPlan, daemon: Promise<Socket | null>, over: AbortController) {
  const { base, clock } = deps;
  const { id, timeoutMs, memoryBytes: limitBytes = Math.floor(totalmem() / 2) } = plan;
  const untilMs = clock.nowMs() + timeoutMs;
  const family: Family = { mark: `${base}/build/${id}`, main: null, known: [] };
  const end = (why: BuildEnd): void => over.abort(why);
  const socket = await daemon;
  if (socket === null) end({ cause: 'other', why: 'the daemon did not connect' });
  else if (!over.signal.aborted)
    void startProgram(deps, plan, socket, family).then((why) => end({ cause: 'other', why }));
  socket?.destroy();
  while (!over.signal.aborted) {
    family.known = membersOf(family, scanProcesses());
    if (usageOf(family.known).usedBytes > limitBytes) end({ cause: 'memory', limitBytes });
    if (clock.nowMs() >= untilMs) end({ cause: 'timeout' });
    await clock.sleep(pollMs, over.signal);
  }
  quietly(() => writeJsonAtomic(endFileOf(base), { id, end: over.signal.reason }));
  await endFamily(family, () => 0, clock);
  await removeWork(base);
}

/** Resolves with how the program has ended. The secrets travel on its input, which no other process can read. */
function startProgram({ base, argv, env: own }: BuildDeps, { secrets }: BuildPlan, socket: Socket, family: Family) {
  const env = { PATH: defaultPath(), ...networkVariables(), ...own, [markVariable]: family.mark };
  const host: BuildHost = { workDir: workDirOf(base), cacheDir: cacheDirOf(base), secrets, env };
  return new Promise<string>((resolve, reject) => {
    const [file = '', ...args] = argv();
    const child = spawn(file, args, { cwd: '/', env, detached: true, stdio: ['pipe', 'ignore', 'inherit', socket] });
    child.once('error', reject).once('exit', (code, signal) => resolve(signal ?? `exit code ${code}`));
    const { pid } = child;
    if (pid === undefined) return;
    family.main = { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
    quietly(() => setPriority(pid, nice));
    child.stdin?.on('error', () => {}).end(JSON.stringify(host));
  }).catch((thrown: unknown) => `not started: ${(thrown as Error).message}`);
}

/** The program's end: its input has the `BuildHost`, and it has inherited the daemon's connection. */
export async function serveInheritedBuild(): Promise<number> {
  const host = JSON.parse(await text(process.stdin)) as BuildHost;
  const { serveBuild } = await import('../../sandbox/build/serve.ts');
  return serveBuild(
    new Socket({ fd: socketFd }).on('error', () => {}),
    host,
  );
}
