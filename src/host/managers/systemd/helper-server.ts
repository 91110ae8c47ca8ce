/**
 * The root helper's request loop. It runs the node commands that the daemon's user requests, one at a time, and writes
 * their results. It has no network access, so the caller queries the cluster first.
 */
import { lstatSync } from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { type Disk, quietly, writeJsonAtomic } from '../../../base/files.ts';
import { takeCommandLock } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { runtimeProgram } from '../../../release/runtime.ts';
import { partialPath } from '../../../release/store.ts';
import { endProbation } from '../../../trial/probation-lifecycle.ts';
import { readTrial } from '../../../trial/trial-view.ts';
import { type NodeCommandDeps, requireBuildHash } from '../../commands/context.ts';
import { activate, commit, rollback } from '../../commands/node-commands.ts';
import { verifyNodeReleases } from '../../commands/verify.ts';
import { asOwner, listAsOwner, type Owner, readSmall, removeAsOwner } from './as-owner.ts';
import { copyHealthMarker, copyHolders } from './daemon-state.ts';
import { isRequestName, parseRequest, type RootRequest, requestBytesMax, whyStale } from './helper-request.ts';
import { answersOf, requestsOf } from './host-paths.ts';
import { importHostRelease, importHostRuntime } from './import-release.ts';
import type { RootLog } from './root-ports.ts';

export interface HelperDeps {
  commands: NodeCommandDeps & { disk: Disk };
  own: string;
  run: string;
  owner: Owner;
  /** See HostImportOptions. */
  receiver?: number;
  releaseBytesMax: number;
  reserveBytes?: number | undefined;
  /** See HostImportOptions. */
  selfTest?: (dir: string) => Promise<void>;
  log: RootLog;
}

/** The maximum number of requests per run. systemd starts the helper again for the rest. */
const maxRequestsPerRun = 64;

/** Serves the pending requests. Returns false if one could not be removed, which restarts the helper. Never rejects. */
export async function serveRequests(deps: HelperDeps): Promise<boolean> {
  const { own, run, owner, commands, log } = deps;
  const dir = requestsOf(own);
  // Files that are still being written start with a dot.
  const names = listAsOwner(dir, owner).filter((name) => !name.startsWith('.'));
  let stuck = false;
  for (const name of names.slice(0, maxRequestsPerRun)) {
    const request = consumeRequest(dir, name, owner);
    if (request instanceof ClusterError) log(`refused ${JSON.stringify(name.slice(0, 40))}: ${request.message}`);
    stuck ||= request instanceof ClusterError && request.code === 'disk';
    if (!isRequestName(name)) continue;
    const answer = request instanceof ClusterError ? { error: request } : await answerTo(deps, request);
    quietly(() => writeJsonAtomic(join(answersOf(run), name), answer, commands.disk));
  }
  return !stuck;
}

/**
 * Reads and removes a request, so that one that crashes the helper cannot do so forever. Returns an error if it is
 * invalid.
 */
function consumeRequest(dir: string, name: string, owner: Owner): RootRequest | ClusterError {
  const path = join(dir, name);
  let text: string | null = null;
  let stale = '';
  let why = '';
  try {
    text = readSmall(path, owner, requestBytesMax);
    const { mtimeMs: writtenMs } = asOwner(owner, () => lstatSync(path));
    stale = whyStale({ writtenMs, nowMs: Date.now(), upMs: uptime() * 1_000 });
  } catch (error) {
    why = (error as Error).message;
  }
  try {
    removeAsOwner(dir, name, owner);
  } catch (error) {
    return new ClusterError('disk', `a request cannot be removed: ${(error as Error).message}`);
  }
  if (text === null) return refusal(why);
  if (!isRequestName(name)) return refusal('its file name is invalid');
  const request = parseRequest(text);
  if (typeof request === 'string') return refusal(request);
  if (stale === '') return request;
  return new ClusterError('unavailable', `the request has expired: ${stale}`, { next: 'try again' });
}

const refusal = (why: string): ClusterError => new ClusterError('usage', `invalid root helper request: ${why}`);

async function answerTo(deps: HelperDeps, request: RootRequest): Promise<object> {
  const { verb, updateId, release, epoch } = request;
  const about = { ...(updateId && { updateId }), ...(release && { release }), ...(epoch !== undefined && { epoch }) };
  try {
    const answer = await work(deps, request);
    deps.log(`${verb}: done`, about);
    return { answer };
  } catch (thrown) {
    const error = asClusterError(thrown);
    deps.log(`${verb}: ${error.message}`, about);
    return { error };
  }
}

async function work(deps: HelperDeps, request: RootRequest): Promise<object> {
  const { own, run, owner } = deps;
  const { verb, release = '', updateId = '', epoch = 0, incarnation } = request;
  // This process has no network access. The caller has already checked the epoch with the cluster.
  const commands = { ...deps.commands, storeEpoch: async () => epoch };
  const { base, disk } = commands;
  // Commits and rollbacks need to know which start of the daemon is healthy.
  copyHealthMarker({ base, own, run }, owner, disk);
  copyHolders({ base, own }, owner, disk);
  switch (verb) {
    case 'take-in': {
      const { receiver, releaseBytesMax: bytesMax, reserveBytes, selfTest } = deps;
      const fetched = { base, owner, receiver, bytesMax, reserveBytes };
      if (request.runtime !== undefined) {
        const from = join(partialPath(own, request.runtime), runtimeProgram);
        return importHostRuntime({ ...fetched, from, hash: request.runtime });
      }
      requireBuildHash(release);
      const from = join(nodePaths(own).releases, release);
      const { alreadyThere } = await importHostRelease({
        ...fetched,
        from,
        hash: release,
        selfTest,
        admit: commands.admit,
      });
      return { release, alreadyThere };
    }
    case 'activate':
      return activate(commands, { ...request, release, updateId, epoch });
    case 'commit':
      return commit(commands, { updateId, epoch, ...(incarnation === undefined ? {} : { incarnation }) });
    case 'rollback': {
      const ofLeader = request.epoch === undefined ? {} : { epoch };
      return rollback(commands, { ...ofLeader, ...(updateId === '' ? {} : { updateId }) });
    }
    case 'verify':
      return verifyNodeReleases(commands);
    case 'settle':
      return { ended: await settle(commands, updateId) };
  }
}

/** Ends the probation of the update's release, unless a trial is open. */
async function settle({ base, clock, disk }: HelperDeps['commands'], updateId: string): Promise<boolean> {
  const unlock = await takeCommandLock(
    nodePaths(base).commandLock,
    `end of the probation of ${updateId}`,
    clock,
    5_000,
  );
  try {
    if (readTrial(base) !== null) return false;
    endProbation(base, disk);
    return true;
  } finally {
    unlock();
  }
}
