/** Builds the dependencies of the node commands on this host. */

import type { NodeCommandDeps } from '../../agent/node/node-commands.ts';
import type { HostNodeCommands } from '../../agent/systemd/host-commands.ts';
import type { Context } from '../../client/context.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../../config/node.ts';
import { admitReleases } from '../../daemon/admit-releases.ts';
import { createNodeCommandQueries } from './cluster-queries.ts';

export interface HostTools {
  config: NodeConfig;
  deps: NodeCommandDeps;
  /** Runs the commands through the root helper when root owns the releases. null: this process runs them itself. */
  host: HostNodeCommands | null;
  probeServiceManager(): Promise<string>;
}

export async function loadNodeCommandDeps(
  configFile: string,
  { clock, interrupts, cancelled }: Pick<Context, 'clock' | 'interrupts' | 'cancelled'>,
): Promise<HostTools> {
  const config = loadNodeConfig(configFile);
  const { base, own, nodeId } = config;
  const [{ createSupervisorServiceManager, createSupervisorClient }, { createHooks }, { notifyLoggedInUsers }] =
    await Promise.all([
      import('../../supervisor/node/control-socket.ts'),
      import('../../agent/node/hooks.ts'),
      import('../../base/wall.ts'),
    ]);
  const hooked = Object.keys(config.hooks).length > 0;
  const deps: NodeCommandDeps = {
    base: config.base,
    nodeId: config.nodeId,
    service: config.service,
    clock,
    serviceManager: createSupervisorServiceManager(config.base),
    ...createNodeCommandQueries(config, clock),
    verifyRelease: async (base, hash) => (await import('../../release/verify.ts')).verifyRelease(base, hash),
    admit: admitReleases(config),
    prune: (base) => pruneAll(base, config.keepReleases),
    // An interrupted node command also stops its hook.
    ...(hooked
      ? { hooks: createHooks({ base: own, nodeId, config: config.hooks, clock, signal: () => interrupts() }) }
      : {}),
    notifyUsers: notifyLoggedInUsers,
    cancelled,
  };
  if (isInstalled(config)) {
    await becomeDaemonUser();
    const [{ createHostNodeCommands }, { hostPaths }, { probeSystemd }] = await Promise.all([
      import('../../agent/systemd/host-commands.ts'),
      import('../../systemd/host-paths.ts'),
      import('../../systemd/systemctl.ts'),
    ]);
    const host = createHostNodeCommands({ ...deps, own, run: hostPaths().run });
    return { config, deps, host, probeServiceManager: () => probeSystemd() };
  }
  const probeServiceManager = async (): Promise<string> => {
    const { pid, state } = await createSupervisorClient(base).status();
    return `supervisor ${pid}: ${state}`;
  };
  return { config, deps, host: null, probeServiceManager };
}

/**
 * Drops from root to the daemon's user. The daemon must own the files that node commands write, and their requests go
 * through the root helper like any other.
 */
export async function becomeDaemonUser(): Promise<void> {
  if (process.geteuid?.() !== 0) return;
  const [{ lookUpUser }, { daemonUser }] = await Promise.all([
    import('../../root/as-owner.ts'),
    import('../../systemd/host-paths.ts'),
  ]);
  const { uid, gid } = lookUpUser(daemonUser);
  process.setgroups?.([gid]);
  process.setgid?.(gid);
  process.setuid?.(uid);
}

/** Removes unneeded releases and incomplete directories after an update. */
async function pruneAll(base: string, keepReleases: number): Promise<void> {
  const [{ prune }, { removeStale }] = await Promise.all([
    import('../../release/prune.ts'),
    import('../../release/cleanup.ts'),
  ]);
  await prune(base, keepReleases);
  await removeStale(base);
}
