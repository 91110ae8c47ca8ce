/** Brings a release to the leader, which makes the plan and needs it first. */
import { statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isBuildHash, isHashPrefix, resolveHashPrefix } from '../base/build-hash.ts';
import type { Endpoints } from '../cluster/control/endpoints.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Context, InspectedRelease } from './context.ts';
import type { NodeEndpoint, Session } from './session.ts';

/** How often a push is attempted if the leader keeps changing. */
const pushAttempts = 5;

export interface Target {
  /** Undefined selects the leader's installed release. */
  buildHash?: string;
  bytesTransferred: number;
}

/**
 * Resolves `named` to a release on the leader. It may be empty (the leader's installed release), a buildHash on the
 * leader, or a directory or archive, which is verified before any of it is pushed. Throws ClusterError
 * 'usage', 'release-invalid', 'transfer-failed', …
 */
export async function ensureReleaseOnLeader(
  ctx: Pick<Context, 'cwd' | 'clock' | 'inspectRelease'>,
  session: Session,
  named: string | undefined,
  report: (text: string) => Promise<void>,
): Promise<Target> {
  if (named === undefined || named === '') return { bytesTransferred: 0 };
  const path = resolve(ctx.cwd, named);
  if (!pathExists(path)) {
    if (isHashPrefix(named)) return { buildHash: await hashOnLeader(session, named), bytesTransferred: 0 };
    throw new ClusterError('usage', `${named}: release not found`, {
      seen: 'not a directory, an archive or a buildHash',
      wanted:
        'a directory with index.js, guard.js and version.json, a tar of one, or at least 8 hex digits of a release that the leader has',
      next: 'npm run build creates one in dist/; claudecluster releases list shows the releases on the nodes',
    });
  }
  const release = await ctx.inspectRelease(path);
  try {
    const bytesTransferred = await pushToLeader(ctx, session, report, {
      name: release.version.buildHash.slice(0, 10),
      send: (leader) => pushWithRuntime(session, leader, release, report),
      explain: (error) => explainPushFailure(ctx, release, error),
    });
    return { buildHash: release.version.buildHash, bytesTransferred };
  } finally {
    await release.done();
  }
}

/** Resolves a hash prefix against the leader's releases, because the leader makes the plan. */
async function hashOnLeader(session: Session, given: string): Promise<string> {
  if (isBuildHash(given)) return given;
  const leader = leaderOf(await session.endpoints())?.nodeId ?? '';
  const rows = await session.control.listReleases();
  const there = rows.filter((row) => row.onNodes.includes(leader)).map((row) => row.buildHash);
  return resolveHashPrefix(given, there, `on ${leader || 'the leader (none is elected)'}`);
}

/**
 * Explains a failed push. If the build differs from what was verified, another process wrote to it during the push. In
 * that case no node is at fault, and none was changed.
 */
async function explainPushFailure(
  { inspectRelease }: Pick<Context, 'inspectRelease'>,
  { dir, version }: InspectedRelease,
  error: ClusterError,
): Promise<ClusterError> {
  if (error.code !== 'verify-failed' && error.code !== 'transfer-failed') return error;
  const { wanted } = error.detail;
  const isAboutRuntime = isBuildHash(wanted) && wanted !== version.buildHash;
  if (isAboutRuntime) return error;
  const changed = await inspectRelease(dir).then(
    async ({ version: now, done }) => {
      await done();
      return now.buildHash === version.buildHash ? '' : `its hash is now ${now.buildHash.slice(0, 12)}`;
    },
    (thrown: unknown) => asClusterError(thrown).detail.seen ?? asClusterError(thrown).message,
  );
  if (changed === '' && error.code !== 'verify-failed') return error;
  return new ClusterError(
    'refused',
    `${dir} changed while it was pushed`,
    {
      seen: changed || (error.detail.seen ?? error.message),
      wanted: version.buildHash,
      next: 'wait until the build has finished, then push again; no node was changed',
    },
    error,
  );
}

interface Push {
  /** Names the release in progress messages. */
  name: string;
  /** Returns the bytes transferred. */
  send(leader: NodeEndpoint): Promise<number>;
  /** Replaces the error of the last attempt with a more precise one. */
  explain?(error: ClusterError): Promise<ClusterError>;
}

/** Pushes a release until the current leader has it. Returns the bytes transferred. Throws ClusterError. */
export async function pushToLeader(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  report: (text: string) => Promise<void>,
  push: Push,
): Promise<number> {
  let bytes = 0;
  for (let attempt = 1; ; attempt++) {
    const leader = leaderOf(await session.endpoints('upload'));
    if (leader) {
      await report(`pushing ${push.name} to ${leader.nodeId}, the leader`);
      const sent = await pushOnce(push, leader);
      bytes += sent.bytes;
      const after = leaderOf(await session.endpoints('upload'));
      // The leader makes the plan and needs the release. After a leader change it is pushed to the new leader too.
      if (sent.error === null && after?.nodeId === leader.nodeId) return bytes;
      // The only voter is the leader again after a stall.
      const mayPass = after?.nodeId !== leader.nodeId || (leader.isOnlyVoter && sent.error?.code === 'transfer-failed');
      if (sent.error !== null && (!mayPass || attempt >= pushAttempts))
        throw (await push.explain?.(sent.error)) ?? sent.error;
    }
    if (attempt >= pushAttempts) {
      throw new ClusterError('no-leader', 'cannot push the release to the leader', {
        seen: leader ? `the leadership changed during each of ${attempt} attempts` : 'the cluster has no leader',
        wanted: 'a stable leader during the push',
        next: 'check claudecluster status, then try again',
      });
    }
    await ctx.clock.sleep(1000);
  }
}

async function pushOnce(push: Push, node: NodeEndpoint): Promise<{ bytes: number; error: ClusterError | null }> {
  try {
    return { bytes: await push.send(node), error: null };
  } catch (thrown) {
    return { bytes: 0, error: asClusterError(thrown, 'transfer-failed') };
  }
}

/** Pushes the release. If an installed host lacks its Node.js and the archive includes it, pushes that first. */
async function pushWithRuntime(
  session: Session,
  target: NodeEndpoint,
  { dir, version, runtimes }: InspectedRelease,
  report: (text: string) => Promise<void>,
): Promise<number> {
  const push = async (): Promise<number> => (await session.push(target, dir, version.buildHash)).bytesTransferred;
  try {
    return await push();
  } catch (thrown) {
    const { code, detail } = asClusterError(thrown);
    const { wanted = '' } = detail;
    const node = runtimes !== null && isBuildHash(wanted) ? join(runtimes, wanted) : '';
    if (code !== 'not-found' || !pathExists(node)) throw thrown;
    await report(`pushing its Node.js runtime ${wanted.slice(0, 10)}`);
    const { bytesTransferred } = await session.push(target, node, wanted);
    return bytesTransferred + (await push());
  }
}

function leaderOf({ leader, nodes }: Endpoints): NodeEndpoint | null {
  const node = nodes.find(({ nodeId }) => nodeId === leader);
  const isOnlyVoter = nodes.filter(({ role }) => role === 'voter').length === 1;
  return node ? { nodeId: node.nodeId, address: node.address, ...(isOnlyVoter && { isOnlyVoter }) } : null;
}

function pathExists(path: string): boolean {
  try {
    const stats = statSync(path);
    return stats.isDirectory() || stats.isFile();
  } catch {
    return false;
  }
}
