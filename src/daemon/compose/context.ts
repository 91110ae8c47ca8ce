/** The context that all parts of a node share: configuration, release, certificates, clock and lifecycle state. */
import { setMaxListeners } from 'node:events';
import { realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { systemClock } from '../../adapters/system-clock.ts';
import { type Audit, createAudit } from '../../agent/audit/audit.ts';
import { createSpareSpace, type SpareSpace } from '../../agent/disks/spare.ts';
import { loadProto, type Proto } from '../../api/proto.ts';
import { createRevoked, type Revoked } from '../../api/revoked.ts';
import { loadPems, loadTls, type Tls } from '../../api/tls.ts';
import { type NodePaths, nodePaths } from '../../base/paths.ts';
import { type BootstrapPaths, bootstrapPaths } from '../../cluster/members/bootstrap-files.ts';
import { type ConfigWithEtcd, type EtcdConfig, etcdTlsPaths, type NodeConfig, withEtcd } from '../../config/node.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import { readVersion, releaseRef } from '../../release/version.ts';
import type { NodeState } from '../lifecycle/parts.ts';
import { createSystemdNotifier, type SystemdNotifier } from '../systemd-notify.ts';

export interface NodeContext {
  config: NodeConfig;
  clock: Clock;
  logger: Logger;
  /** Paths that the daemon writes. Releases and the trial are in `config.base`. */
  paths: NodePaths;
  boot: BootstrapPaths;
  /** The node's credentials for other nodes. */
  tls: Tls;
  proto: Proto;
  /** The running bundle, with symlinks resolved. Node commands run it too. */
  bundle: string;
  version: VersionInfo;
  release: ReleaseRef;
  notifier: SystemdNotifier;
  /** The log of changes and refusals on this node. */
  audit: Audit;
  /** Lets an operator clean up a full disk. */
  spare: SpareSpace;
  /** Revoked certificates. */
  revoked: Revoked;
  /** Random id of this start. */
  incarnation: string;
  state: NodeState;
  /** Aborts when the node begins to stop. */
  ending: AbortController;
}

/** The context of a node that connects to the store directly. */
export interface StoreContext extends NodeContext {
  config: ConfigWithEtcd;
  /** Credentials for etcd, from a separate CA (P9). */
  etcdTls: Omit<Tls, 'identity'>;
  /** Settings of the node's own etcd, or null if it only uses the configured endpoints. */
  managed: ManagedEtcd | null;
}

export type ManagedEtcd = Exclude<EtcdConfig, { endpoints: string[] }>;

/** Throws ClusterError 'config' if the node has no etcd settings or its certificates are unusable. */
export function storeContext(context: NodeContext): StoreContext {
  const config = withEtcd(context.config);
  const managed = 'endpoints' in config.etcd ? null : config.etcd;
  return { ...context, config, etcdTls: loadPems(etcdTlsPaths(config)), managed };
}

/** Throws ClusterError 'config' for unusable certificates, or 'release-invalid' without a valid version.json. */
export async function nodeContext(config: NodeConfig, bundle: string, logger: Logger): Promise<NodeContext> {
  const paths = nodePaths(config.own);
  const real = realpathSync(bundle);
  const version = await readVersion(dirname(real));
  const boot = bootstrapPaths(paths.data);
  const spare = createSpareSpace({ own: config.own, etcd: boot.etcd, logger });
  return {
    config,
    clock: systemClock,
    logger,
    paths,
    boot,
    tls: loadTls(config.tls),
    proto: loadProto(),
    bundle: real,
    version,
    release: releaseRef(version),
    notifier: createSystemdNotifier(process.env),
    audit: createAudit({ ...config.audit, dir: paths.audit, lock: paths.auditLock, clock: systemClock, logger, spare }),
    spare,
    revoked: createRevoked(join(paths.data, 'revoked.json'), logger),
    incarnation: systemClock.randomId(8),
    state: { notReady: `${config.nodeId} has not reached its cluster yet`, stopping: false, memberId: null, cas: '' },
    ending: withoutListenerLimit(new AbortController()),
  };
}

/** Every background loop listens for the shutdown, and Node.js warns of a leak above ten listeners. */
function withoutListenerLimit(ending: AbortController): AbortController {
  setMaxListeners(0, ending.signal);
  return ending;
}
