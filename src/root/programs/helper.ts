/**
 * The root helper. Exit codes: 0 success, 1 failure (the reason is printed), 2 usage, 3 refused.
 * - `helper` serves the pending requests, and those that follow in the same update.
 * - `helper seed DIR` imports the package's release, and activates it if the host has none.
 * - `helper compile DIR` writes the compile cache of that imported release.
 * - `helper rehearse` tests the guard on a copy of this host's state.
 * - `helper may-purge` reads the output of "claudecluster status --json" and refuses to purge a voter's data.
 */
import { existsSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { changeStampOf, switchLink } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError } from '../../errors.ts';
import { rehearseRollback } from '../../guard/commands/rehearse.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import { removeStale } from '../../release/cleanup.ts';
import { noteCommitted } from '../../release/committed.ts';
import { inheritCompileCache, saveCompileCache } from '../../release/compile-cache.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import type { Installed } from '../../release/install.ts';
import { prune } from '../../release/prune.ts';
import {
  pruneRuntimes,
  rememberingRuntimes,
  requireRuntime,
  runtimeGraceMs,
  runtimeOf,
  runtimeProgram,
  skippingUnchanged,
} from '../../release/runtime.ts';
import { selfTestWithControl } from '../../release/self-test.ts';
import { createAdmit } from '../../release/signed/admit.ts';
import { releasePath } from '../../release/store.ts';
import { verifyRelease } from '../../release/verify.ts';
import { readVersion } from '../../release/version.ts';
import { daemonUser, hostPaths, requestsOf } from '../../systemd/host-paths.ts';
import { createHostDisk, createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { runSandboxedSelfTest } from '../../systemd/sandboxed-jobs.ts';
import { createSystemdManager } from '../../systemd/systemctl.ts';
import { lookUpUser, type Owner } from '../as-owner.ts';
import { type HostImportOptions, importHostRelease, importHostRuntime } from '../import-release.ts';
import { type HelperDeps, runRequest, serveRequests } from '../node/helper-server.ts';
import { refusePurge } from '../node/refuse-purge.ts';
import { selectRuntime } from '../node/select-runtime.ts';
import { importLimits, readReleaseRules } from '../release-rules.ts';

/** How long to wait for a running node command, in ms. */
const lockWaitMs = 60_000;

const { base, own, run, nodeConfig } = hostPaths();
const disk = createHostDisk();

const testInSandbox = (dir: string): Promise<Buffer | null> =>
  runSandboxedSelfTest(dir, run, selectRuntime(base, dir) || process.execPath);

/** `dir` is a verified tree that belongs to root. */
async function testAndCompile(dir: string): Promise<void> {
  const { buildHash } = await readVersion(dir);
  inheritCompileCache(base, buildHash);
  const cache = await testInSandbox(dir);
  if (cache !== null) saveCompileCache(base, buildHash, cache);
}

async function compile(dir: string): Promise<number> {
  const { buildHash } = await readVersion(dir);
  await testAndCompile((await verifyRelease(base, buildHash)).path);
  return 0;
}

/** The host's rules and its running release may change between two requests. */
function readHelperDeps(owner: Owner, hasRuntime: HelperDeps['hasRuntime']): HelperDeps {
  const rules = readReleaseRules(nodeConfig);
  const commands = {
    base,
    nodeId: 'this node',
    service: 'claudecluster',
    clock: rootClock,
    serviceManager: createSystemdManager(),
    disk,
    // A release is intact only together with its Node.js runtime (P7).
    verifyRelease: async (store: string, hash: string) =>
      requireRuntime(store, (await verifyRelease(store, hash)).path, hasRuntime),
    // The daemon's user has already checked the signature, but root does not trust that.
    admit: createAdmit({ base, required: rules.releases.require === 'signed', keeps: true }),
    prune: async () => {
      await prune(base, rules.keepReleases);
      await pruneRuntimes(base, runtimeGraceMs);
      await removeStale(base);
    },
  };
  const runs = readInstalled(base);
  const known = runs === null ? null : async () => void (await testInSandbox(releasePath(base, runs)));
  const selfTest = (dir: string): Promise<void> => selfTestWithControl(() => testAndCompile(dir), known);
  return { commands, own, run, owner, limits: importLimits(rules), selfTest, hasRuntime };
}

async function serve(): Promise<number> {
  const owner = lookUpUser(daemonUser);
  const program = join(hostPaths().package, 'helper.js');
  const stampAtStart = changeStampOf(program);
  const readRuntime = rememberingRuntimes(run);
  let hasRuntime = skippingUnchanged(readRuntime);
  const isServed = await serveRequests({
    base,
    dir: requestsOf(own),
    run,
    owner,
    disk,
    clock: rootClock,
    log: createRootLog(nodeConfig, rootClock.wallIso),
    isReplaced: () => changeStampOf(program) !== stampAtStart,
    async work(request) {
      // A verification reads every byte, and later requests must not contradict it.
      if (request.verb === 'verify') hasRuntime = skippingUnchanged(readRuntime);
      return runRequest(readHelperDeps(owner, hasRuntime), request);
    },
  });
  // systemd waits after a failure (claudecluster-helper.service).
  return isServed ? 0 : 1;
}

async function seed(dir: string): Promise<number> {
  const { buildHash: hash, version } = await readVersion(dir);
  const options = { base, owner: { uid: 0, gid: 0 }, bytesMax: defaultPushBytesMax };
  // Without the lock, a commit could prune the Node.js runtime before its release is imported.
  const lock = await takeCommandLock(nodePaths(base).commandLock, 'release of the package', rootClock, lockWaitMs);
  const { alreadyThere } = await importPackagedRelease(dir, hash, options).finally(() => lock[Symbol.dispose]());
  const { dist } = nodePaths(base);
  const first = !existsSync(dist);
  if (first) {
    switchLink(dist, join('releases', hash), disk);
    noteCommitted(base, hash, rootClock.wallIso(), disk);
  }
  const what = first ? 'is now active on this host' : alreadyThere ? 'is already present' : 'is available as an update';
  process.stdout.write(`release ${version} ${hash.slice(0, 12)} ${what}\n`);
  return 0;
}

/** Imports the package's release together with the package's Node.js, which that release names. */
async function importPackagedRelease(
  dir: string,
  hash: string,
  options: Omit<HostImportOptions, 'from' | 'hash'>,
): Promise<Installed> {
  const runtime = runtimeOf(dir);
  if (runtime !== null) {
    await importHostRuntime({ ...options, from: join(hostPaths().package, runtimeProgram), hash: runtime });
  }
  return importHostRelease({ ...options, from: dir, hash });
}

/** Checks that this package's guard can roll back this host. It changes nothing on the host. */
async function rehearse(guardFile: string): Promise<number> {
  const knownGood = readInstalled(base);
  if (knownGood === null) return 0;
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'claudecluster-rehearsal-'));
  const { ok, seen } = await rehearseRollback(
    { base, own: scratch.path, guardFile, clock: rootClock },
    knownGood,
    knownGood,
  );
  process.stdout.write(`rehearsal of the guard: ${seen}\n`);
  return ok ? 0 : 1;
}

async function mayPurge(): Promise<number> {
  const chunks: Buffer[] = [];
  for await (const chunk of process.stdin) chunks.push(chunk as Buffer);
  const refusal = refusePurge(readFileSync(nodeConfig, 'utf8'), Buffer.concat(chunks).toString());
  if (refusal === null) return 0;
  process.stderr.write(`claudecluster: ${refusal}\n`);
  return 3;
}

async function main([command, dir, ...rest]: string[]): Promise<number> {
  process.umask(0o022);
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  if (command === undefined) return serve();
  if (command === 'rehearse' && dir === undefined) return rehearse(join(hostPaths().package, 'host-guard.js'));
  if (command === 'seed' && dir !== undefined && rest.length === 0) return seed(dir);
  if (command === 'compile' && dir !== undefined && rest.length === 0) return compile(dir);
  if (command === 'may-purge' && dir === undefined) return mayPurge();
  process.stderr.write('usage: helper [seed DIR | compile DIR | rehearse | may-purge]\n');
  return 2;
}

exitWith(main(process.argv.slice(2)), (thrown) => process.stderr.write(`helper: ${asClusterError(thrown).message}\n`));
