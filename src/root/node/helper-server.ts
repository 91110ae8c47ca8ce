/**
 * The root helper's commands. It runs the node commands that the daemon's user requests, one at a time, and writes
 * their results. It has no network access, so the caller queries the cluster first.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Disk } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { beginTrial } from '../../guard/commands/activate.ts';
import { commitTrial } from '../../guard/commands/commit.ts';
import { exclusively, requireBuildHash, type TrialCommandDeps } from '../../guard/commands/context.ts';
import { parseRequest, type RootRequest } from '../../guard/commands/helper-request.ts';
import { rollback } from '../../guard/commands/rollback.ts';
import { verifyNodeReleases } from '../../guard/commands/verify.ts';
import { endProbation } from '../../guard/trial/probation-lifecycle.ts';
import { readTrial } from '../../guard/trial/trial-view.ts';
import { type hasRuntime, runtimeProgram } from '../../release/runtime.ts';
import { partialPath } from '../../release/store.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { runUnitProgram } from '../../systemd/systemctl.ts';
import type { Owner } from '../as-owner.ts';
import { importHostRelease, importHostRuntime } from '../import-release.ts';
import type { ImportLimits } from '../release-rules.ts';
import { type QueueDeps, serveQueue } from '../request-queue.ts';
import { type LingerDeps, serveAndLinger } from '../service/linger.ts';
import { copyHealthMarker, copyHolders } from './daemon-state.ts';

export interface HelperDeps {
  commands: TrialCommandDeps & { disk: Disk };
  own: string;
  run: string;
  owner: Owner;
  limits: ImportLimits;
  /** See HostImportOptions. */
  selfTest?: (dir: string) => Promise<void>;
  hasRuntime: typeof hasRuntime;
}

export interface HelperQueue extends Pick<QueueDeps<RootRequest>, 'dir' | 'run' | 'owner' | 'disk' | 'log' | 'work'> {
  base: string;
  clock: LingerDeps['clock'];
  /** Whether the package has replaced or removed this program since its start. */
  isReplaced(): boolean;
}

/**
 * Serves the pending requests, and stays from the import of a release until the end of its trial. Returns like
 * `serveQueue`.
 */
export function serveRequests(deps: HelperQueue): Promise<boolean> {
  const { base, dir, owner, clock, isReplaced } = deps;
  let awaitsActivation = false;
  const work = async (request: RootRequest): Promise<object> => {
    if (request.verb === 'activate') awaitsActivation = false;
    const answer = await deps.work(request);
    if (request.verb === 'take-in') awaitsActivation = true;
    return answer;
  };
  return serveAndLinger({
    dir,
    owner,
    clock,
    // systemd starts the new package's helper for the requests that this one leaves.
    serve: async () => isReplaced() || serveQueue({ ...deps, parse: parseRequest, work }),
    expectsMore: () => !isReplaced() && (awaitsActivation || existsSync(nodePaths(base).trial)),
    workAhead: async () => false,
  });
}

/** Returns the answer to a request. Throws the ClusterError of its command. */
export async function runRequest(deps: HelperDeps, request: RootRequest): Promise<object> {
  const { own, run, owner, commands } = deps;
  const { verb, release = '', updateId = '', epoch = 0 } = request;
  const { base, disk } = commands;
  // Commits and rollbacks need to know which start of the daemon is healthy.
  copyHealthMarker({ base, own, run }, owner, disk);
  copyHolders({ base, own }, owner, disk);
  switch (verb) {
    case 'take-in': {
      const fetched = { base, owner, ...deps.limits };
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
        selfTest: deps.selfTest,
        hasRuntime: deps.hasRuntime,
        admit: commands.admit,
      });
      return { release, alreadyThere };
    }
    case 'activate':
      return beginTrial(commands, { ...request, release, updateId, epoch });
    case 'commit':
      return commitTrial(commands, { ...request, updateId, epoch });
    case 'rollback':
      return rollback(commands, request);
    case 'open-service':
      await runUnitProgram(join(hostPaths().package, 'service-units'), ['open', request.service ?? '']);
      return {};
    case 'verify':
      return verifyNodeReleases(commands);
    case 'settle':
      return { ended: await endProbationOf(commands, updateId) };
  }
}

/** Ends the probation of the update's release, unless a trial is open. */
function endProbationOf({ base, clock, disk }: HelperDeps['commands'], updateId: string): Promise<boolean> {
  return exclusively({ base, clock, lockWaitMs: 5_000 }, `end of the probation of ${updateId}`, async () => {
    if (readTrial(base) !== null) return false;
    endProbation(base, disk);
    return true;
  });
}
