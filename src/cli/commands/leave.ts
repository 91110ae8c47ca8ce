/** `claudecluster leave`: removes this host from a cluster that keeps running. */

import { existsSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Context, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { ClusterError } from '../../errors.ts';
import { requireNode } from '../host/preconditions.ts';
import { type Register, withGlobals } from '../register.ts';
import { formerHostWarnings } from '../services/removal-warning.ts';

interface LeaveOptions extends GlobalOptions {
  yes?: boolean;
}

export const register: Register = (program) => {
  withGlobals(program.command('leave'))
    .description('drain this node and remove it from the cluster (requires root)')
    .option(
      '--yes',
      'skip the confirmation (default: ask on a terminal if the cluster could no longer tolerate a voter failure, or a service has moved away from here)',
    )
    .examples('claudecluster leave')
    .runs(leave);
};

async function leave(ctx: Context, options: LeaveOptions): Promise<ExitCode> {
  const [{ hostPaths }, { archiveNode, archiveServices, stampOf, startDaemon, stopDaemon }, { loadNodeConfig }] =
    await Promise.all([
      import('../../systemd/host-paths.ts'),
      import('../host/archive-node.ts'),
      import('../../config/node.ts'),
    ]);
  const paths = hostPaths();
  requireNode(paths);
  const config = loadNodeConfig(paths.nodeConfig);
  const { nodeId, base } = config;
  const [{ leaveCluster, refuseRunningServices, statusUnlessRemoved }, { issuingKeysFile }] = await Promise.all([
    import('../host/leave-cluster.ts'),
    import('../../api/trust.ts'),
  ]);
  const status = await statusUnlessRemoved(ctx, paths, config);
  refuseDuringUpdate(status, nodeId, existsSync(nodePaths(base).trial));
  const { createSystemdHost } = await import('../../agent/systemd/host.ts');
  refuseRunningServices(createSystemdHost({ paths, clock: ctx.clock }), nodeId, status);
  const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const risk = status === null ? null : await describeRisks(ctx, paths.operatorConfig, status, nodeId);
  if (!(await confirmLeave(ctx, risk, options))) {
    await report('Nothing was changed.');
    return exit.done;
  }
  const drains = status !== null && canStopBeforeRemoval(status, nodeId);
  let isKnown = status !== null;
  try {
    if (drains) {
      await report(`draining and stopping ${nodeId}`);
      await stopDaemon(ctx.clock);
    }
    if (status !== null) isKnown = await leaveCluster(ctx, paths, config, status);
  } catch (thrown) {
    if (drains) await startDaemon();
    throw thrown;
  }
  await report(`${nodeId} was ${isKnown ? '' : 'already '}removed from the cluster`);
  const archiveDir = await archiveNode(paths, ctx.clock, 'left');
  // A former voter must not be able to issue certificates.
  rmSync(issuingKeysFile(nodePaths(archiveDir).data), { force: true });
  const rootKey = keepRootKey(dirname(paths.operatorConfig), stampOf(ctx.clock));
  await archiveServices(paths, archiveDir);
  const text = `${nodeId} has left. Its data is in ${archiveDir}; delete it when you no longer need it.\n`;
  const keyText = rootKey && `The cluster's root key is still on this host: ${rootKey}. Move it to a safe location.\n`;
  return printResult(
    ctx,
    options,
    { nodeId, left: true, data: archiveDir, ...(rootKey && { rootKey }) },
    text + keyText,
  );
}

/** Returns null without any. */
export async function describeRisks(
  ctx: Context,
  config: string,
  status: ClusterStatus,
  nodeId: string,
): Promise<string | null> {
  // A cluster that is too old for services has moved none, and the removal reports a lasting error itself.
  const views = await withSession(ctx, { config }, ({ services }) => services.list()).catch(() => []);
  const risks = [...formerHostWarnings(views, nodeId), faultToleranceWarning(status, nodeId) ?? []].flat();
  return risks.length === 0 ? null : risks.join('\nwarning: ');
}

/** Scripts continue after the warning. */
export async function confirmLeave(ctx: Context, risk: string | null, { yes, json }: LeaveOptions): Promise<boolean> {
  if (risk === null) return true;
  await ctx.stderr.write(`warning: ${risk}\n`);
  return yes === true || json === true || !ctx.canAsk || ctx.ask('Leave anyway? [y/N] ');
}

/**
 * Describes the fault tolerance that is lost without this voter, and how to keep it. Returns null if there is no risk,
 * or for the last voter.
 */
export function faultToleranceWarning({ nodes }: Pick<ClusterStatus, 'nodes'>, nodeId: string): string | null {
  const voters = nodes.filter((one) => one.role === 'voter');
  const others = voters.filter((one) => one.nodeId !== nodeId);
  const [first] = others;
  if (first === undefined || others.length === voters.length || others.length > 2) return null;
  const names = others.map((one) => one.nodeId).join(' and ');
  const risk =
    others.length === 1
      ? `${names} will be the only voter. If it fails, the cluster stops; if its disk is lost, so is the cluster's data`
      : `${names} will be the only voters. If one of them fails, the cluster has no quorum`;
  const next = `claudecluster token create --role voter | ssh NEW-HOST claudecluster join ${hostAndPort(first.address).host} --token-file -`;
  return `${risk}.\nTo avoid that, add a voter first, on ${first.nodeId}:\n  ${next}`;
}

/**
 * Deletes root's client configuration but keeps the root key, which may be the only copy. Returns its path, or '' if it
 * is not on this host.
 */
function keepRootKey(operator: string, stamp: string): string {
  const [from, to] = [join(operator, 'root.key'), `${operator}.left-${stamp}.root.key`];
  const isHere = existsSync(from);
  if (isHere) renameSync(from, to);
  rmSync(operator, { recursive: true, force: true });
  return isHere ? to : '';
}

/** Throws ClusterError 'trial-busy' or 'update-running'. */
export function refuseDuringUpdate(
  status: Pick<ClusterStatus, 'update'> | null,
  nodeId: string,
  isOnTrial: boolean,
): void {
  if (isOnTrial) {
    const next = 'wait for the trial to end (`claudecluster updates watch`), or run `claudecluster node rollback`';
    throw new ClusterError('trial-busy', `${nodeId} is on trial`, { nodeId, next });
  }
  const update = status?.update ?? null;
  if (update === null) return;
  const next = 'wait for the update to end (`claudecluster updates watch`), or run `claudecluster updates abort`';
  throw new ClusterError('update-running', `cannot leave while update ${update.id} is running`, { nodeId, next });
}

/**
 * Returns whether the other voters keep the quorum while this node is down but still has its vote. If so, it first
 * shuts down gracefully, as for a restart. Otherwise it is removed while it still runs.
 */
export function canStopBeforeRemoval({ nodes, cluster }: ClusterStatus, nodeId: string): boolean {
  if (nodes.find((one) => one.nodeId === nodeId)?.role !== 'voter') return true;
  const others = nodes.filter((one) => one.nodeId !== nodeId && one.role === 'voter' && one.healthy);
  return others.length >= cluster.quorum;
}
