/** Assembles a node's own status, which it reports with every heartbeat. */
import type { Tls } from '../../api/tls.ts';
import { lifetimeOf } from '../../api/validity.ts';
import type { HeartbeatFields, HeartbeatLoop } from '../../cluster/members/heartbeat.ts';
import { isInstalled } from '../../config/node.ts';
import { readTrial } from '../../guard/trial/trial-view.ts';
import type { CertificateLife } from '../../ports/membership.ts';
import type { NodeMajor } from '../../release/host-node.ts';
import { defaultPath, packagedNodeDir } from '../../services/environment.ts';
import { olderSupervisorContract } from '../../supervisor/services/control.ts';
import { readHostPackage } from '../../systemd/host-package.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import type { EtcdMember } from '../etcd/member.ts';
import { followIngress } from '../ingress.ts';
import { watchPlatform } from '../platform.ts';
import type { ReleaseVerifier } from '../release-verifier.ts';
import { type SelfFacts, unhealthyReasons } from '../self-health.ts';
import type { NodeContext } from './context.ts';

/** The status is read four times a second, so the certificate is parsed only when it changes. */
function certificateOf(tls: Tls): () => CertificateLife {
  let read: Buffer | null = null;
  let known = { until: '', lifeMs: 0 };
  return () => {
    if (read === tls.cert) return known;
    const { issuedMs, endsMs } = lifetimeOf(tls.cert);
    read = tls.cert;
    known = { until: new Date(endsMs).toISOString(), lifeMs: endsMs - issuedMs };
    return known;
  };
}

export interface SelfStatus {
  facts(): SelfFacts;
  isHealthy(): boolean;
  isDraining(): boolean;
  describe(): HeartbeatFields;
}

export interface SelfStatusDeps {
  /** Null if the node runs no etcd member. */
  member: EtcdMember | null;
  verifier: ReleaseVerifier;
  /** True while an operator or an update drains the node. A shutdown also drains it. */
  draining(): boolean;
  written: HeartbeatLoop['written'];
  /** The node's instances and low disks. They never affect its health. */
  instances(): Pick<HeartbeatFields, 'services' | 'lowDisks' | 'pressures' | 'rebootNeed'>;
}

export function composeSelfStatus(
  context: NodeContext,
  { member, verifier, draining, written, instances }: SelfStatusDeps,
): SelfStatus {
  const { config, state, version, release } = context;
  const { nodeId, base, heartbeatMs } = config;
  const isDraining = (): boolean => state.stopping || draining();
  const certificate = certificateOf(context.tls);
  const notReady = (): string => {
    if (state.stopping) return `${nodeId} is stopping`;
    const { until } = certificate();
    // Both are ISO 8601 in UTC.
    if (context.clock.wallIso() < until) return state.notReady;
    const next = config.role === 'worker' ? 'on its host: claudecluster join VOTER --token-file -' : 'restart it';
    return `its certificate expired on ${until}; ${next}`;
  };
  const facts = (): SelfFacts => ({
    notReady: notReady(),
    member: member?.state() ?? null,
    heartbeatMsAgo: written().lastMsAgo,
    heartbeatMs,
    damaged: verifier.damaged(),
  });
  const hostPart = (): Pick<HeartbeatFields, 'host' | 'supervisorContract'> => {
    if (!isInstalled(config)) {
      const supervisorContract = olderSupervisorContract(base);
      return supervisorContract === undefined ? {} : { supervisorContract };
    }
    const host = readHostPackage(hostPaths().package);
    return host === null ? {} : { host: { ...host } };
  };
  // Services get the same PATH from systemd as the daemon. Our own Node.js comes last.
  const pathWith = (major: NodeMajor): string => `${process.env.PATH}:${packagedNodeDir(hostPaths().package, major)}`;
  const paths = isInstalled(config) ? { path: pathWith(24), path26: pathWith(26) } : { path: defaultPath() };
  const platform = watchPlatform(context.clock, paths);
  const ingress = followIngress(config);
  const isHealthy = (): boolean => unhealthyReasons(facts()).length === 0;
  return {
    facts,
    isHealthy,
    isDraining,
    describe: () => ({
      address: config.advertise,
      role: config.role,
      status: isDraining() ? 'draining' : 'active',
      release: { ...release },
      trial: readTrial(base)?.release ?? null,
      healthy: isHealthy(),
      ...(verifier.hasDamage() ? { damaged: true } : {}),
      ...hostPart(),
      platform: platform(),
      pushBytesMax: config.pushBytesMax,
      ...ingress(),
      ...instances(),
      certificate: { ...certificate(), ...(state.cas === '' ? {} : { cas: state.cas }) },
      protocol: version.protocol,
      memberId: state.memberId,
    }),
  };
}

/** Reports this node's progress in a CA rotation immediately, because the other nodes wait for it. */
export const reportCaRotation =
  ({ state }: Pick<NodeContext, 'state'>, { touch }: { touch(): unknown }) =>
  (marker: string): void => {
    if (state.cas === marker) return;
    state.cas = marker;
    void touch();
  };
