/**
 * Changes this node's address: gets certificates for it from a voter, writes the configuration, and restarts the
 * daemon. Each file is replaced atomically and the keys do not change, so the command can be repeated after a crash.
 */

import { parse, parseDocument, stringify } from 'yaml';
import { hostAndPort } from '../../base/address.ts';
import { writeTextAtomic } from '../../base/files.ts';
import { tryLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { readUserText } from '../../base/user-text.ts';
import type { Context } from '../../client/context.ts';
import {
  type ReadvertiseAnswer,
  type ReadvertiseRequest,
  readvertiseAnswerSchema,
} from '../../cluster/members/node-requests.ts';
import { readKeys, requestsFor, writeCertificates } from '../../daemon/certificates/own-files.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../../daemon/config.ts';
import { findNextEtcd } from '../../daemon/etcd/find.ts';
import { ClusterError } from '../../errors.ts';
import { asOwner, lookUpUser, type Owner } from '../../host/managers/systemd/as-owner.ts';
import { daemonUnit, daemonUser, type HostPaths } from '../../host/managers/systemd/host-paths.ts';
import { systemctl } from '../../host/managers/systemd/systemctl.ts';
import { readHolders } from '../../host/trial/holders-file.ts';
import { askAsNode, type VoterRequest } from './ask-as-node.ts';
import { hostOf } from './host-check.ts';
import { listenAt } from './node-files.ts';
import { checkOwnAddress } from './own-address.ts';
import { refuseOnTrial, requireRoot } from './preconditions.ts';
import { waitUntilReady } from './wait-until-ready.ts';

/** Allows time for the node to stop, start and catch up. */
const startMs = 120_000;

export interface ReadvertiseOptions {
  paths: HostPaths;
  /** Address or name. */
  advertise: string;
  /** host:port of a voter to ask. Default: all that this host knows. */
  via?: string | undefined;
}

/** Requires root. Throws ClusterError. */
export async function readvertise(ctx: Context, { paths, advertise, via }: ReadvertiseOptions): Promise<object> {
  const host = hostOf(advertise);
  await checkOwnAddress(advertise, (text) => ctx.stderr.write(`${text}\n`));
  requireRoot("change the node's configuration", 'sudo claudecluster node readvertise ADDRESS');
  // The daemon must be able to read its configuration, regardless of root's umask.
  process.umask(0o022);
  const config = loadNodeConfig(paths.nodeConfig);
  if (!isInstalled(config))
    throw new ClusterError('refused', `${paths.nodeConfig} does not belong to an installed host`);
  const { nodeId, own } = config;
  refuseOnTrial(config);
  const owner = lookUpUser(daemonUser);
  // While this lock is held, the daemon does not release this node's voter hold (cluster/self-maintenance.ts).
  const lock = asOwner(owner, () => tryLock(nodePaths(own).commandLock, 'readvertise'));
  if (!lock.held) {
    const seen = lock.by === null ? 'the lock holder is unknown' : `${lock.by.what} (pid ${lock.by.pid})`;
    throw new ClusterError('refused', `another command is changing ${nodeId}`, {
      nodeId,
      seen,
      next: 'wait for it to finish',
    });
  }
  try {
    const address = withHost(config.advertise, host);
    const answer = await askVoters(config, await requestFor(config, host, owner), votersToAsk(config, paths, via));
    asOwner(owner, () => writeCertificates(config, answer.certificates));
    writeConfigurations(paths, config, host, answer);
    await ctx.stderr.write(`${nodeId} has certificates for ${address}; restarting ${daemonUnit}\n`);
    await systemctl(['restart', '--no-block', daemonUnit]);
    await waitUntilReady(ctx, { config: paths.operatorConfig, nodeId, withinMs: startMs, address });
    return { verb: 'readvertise', nodeId, address };
  } finally {
    asOwner(owner, () => lock.release());
  }
}

/** The same port at another host. */
const withHost = (address: string, host: string): string => `${host}:${hostAndPort(address).port}`;

async function requestFor(config: NodeConfig, host: string, owner: Owner): Promise<ReadvertiseRequest> {
  const { etcd, advertise } = config;
  const requests = await requestsFor(asOwner(owner, () => readKeys(config)));
  const request = { ask: 'readvertise', address: withHost(advertise, host), requests } as const;
  if (etcd === undefined || 'endpoints' in etcd) return request;
  return {
    ...request,
    etcd: { client: withHost(etcd.client, host), peer: withHost(etcd.peer, host) },
    nextEtcd: await findNextEtcd(etcd.binary),
  };
}

type VoterTargets = Pick<VoterRequest<unknown>, 'addresses' | 'nodes'>;

/** Lists every node that this host knows. A worker refuses the request, and the next node is tried. */
function votersToAsk(
  { own, advertise, voters = [], voterIds = [] }: NodeConfig,
  paths: HostPaths,
  via: string | undefined,
): VoterTargets {
  const known = parse(readUserText(paths.operatorConfig)) as { addresses: string[]; nodes?: string[] };
  const holders = readHolders(own);
  const nodes = known.nodes && [...new Set([...known.nodes, ...voterIds, ...holders.map((one) => one.nodeId)])];
  if (via !== undefined) return { addresses: [via], nodes };
  const addresses = [...known.addresses, ...voters, ...holders.map((one) => one.address)];
  return { addresses: [...new Set(addresses)].filter((one) => one !== advertise), nodes };
}

async function askVoters(
  config: NodeConfig,
  ask: ReadvertiseRequest,
  targets: VoterTargets,
): Promise<ReadvertiseAnswer> {
  const { nodeId } = config;
  const isFinal = ['update-running', 'quorum-unsafe', 'not-found'] as const;
  const result = await askAsNode(config, {
    ...targets,
    ask,
    read: (answer) => readvertiseAnswerSchema.parse(answer),
    isFinal,
  });
  if ('answer' in result) return result.answer;
  throw new ClusterError('unavailable', 'no other voter issued certificates for the new address', {
    nodeId,
    seen: result.silent.join('; ') || 'this host knows no other node',
    next: 'specify a voter that is reachable from this host: --via HOST:7420',
  });
}

/** Preserves the operator's settings and comments. The node's configuration is written last. */
function writeConfigurations(paths: HostPaths, config: NodeConfig, host: string, answer: ReadvertiseAnswer): void {
  const operator = parse(readUserText(paths.operatorConfig)) as object;
  const addresses = [...new Set([withHost(config.advertise, host), ...answer.voters])];
  const nodes = answer.voterIds && [config.nodeId, ...answer.voterIds];
  writeTextAtomic(paths.operatorConfig, stringify({ ...operator, addresses, nodes }), undefined, 0o600);
  const document = parseDocument(readUserText(paths.nodeConfig));
  const change = (path: string[], as: (address: string) => string = (address) => address): void => {
    const before = document.getIn(path);
    if (typeof before === 'string') document.setIn(path, as(withHost(before, host)));
  };
  change(['listen'], listenAt);
  change(['join'], listenAt);
  change(['advertise']);
  change(['etcd', 'client']);
  change(['etcd', 'peer']);
  if (document.hasIn(['etcd', 'others'])) document.setIn(['etcd', 'others'], answer.clients);
  writeTextAtomic(paths.nodeConfig, document.toString(), undefined, 0o644);
}
