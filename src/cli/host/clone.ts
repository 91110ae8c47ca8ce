/**
 * Recognises a host whose node's address belongs to another machine, as on a clone of a server. The clone has root's
 * certificate and the original's address, so its commands would change the original. An address that is not on an
 * interface proves nothing, because of NAT and floating addresses. So the host asks who answers there.
 */
import { lookup } from 'node:dns/promises';
import { realpathSync } from 'node:fs';
import { connect, isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { hostAndPort, isLoopback } from '../../base/address.ts';
import { readBootId } from '../../base/boot.ts';
import { errno, orElse } from '../../base/files.ts';
import type { Context } from '../../client/context.ts';
import type { NodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeHealth } from '../../ports/agent.ts';
import { type HostPaths, hostPaths } from '../../systemd/host-paths.ts';

/** A kernel answers a connection at once, however busy its server is. */
const connectMs = 2_000;
/** A busy server needs seconds for a handshake. */
const answerMs = 15_000;

/** `stranger` is a machine that does not answer as this node, such as the original while its daemon is stopped. */
export type Answer = { from: 'nobody' } | { from: 'stranger' } | { from: 'node'; bootId: NodeHealth['bootId'] };

export interface AddressFacts {
  answer: Answer;
  /** False if `listen` names an IP address that this machine lacks, so that no answer can come from its daemon. */
  canListen: boolean;
  bootId: string;
}

/**
 * `original` runs the same node. `nobody`: this machine lacks the address, and no other one responds there, as while the
 * original is off. Null: the address may lead to this machine.
 */
export type AddressOwner = 'original' | 'stranger' | 'nobody' | null;

export function judgeAddress({ answer, canListen, bootId }: AddressFacts): AddressOwner {
  if (answer.from !== 'node') return canListen ? null : answer.from;
  const isOtherBoot = Boolean(answer.bootId && bootId) && answer.bootId !== bootId;
  return isOtherBoot || !canListen ? 'original' : null;
}

/** Makes no connection if the address is on an interface. Never rejects. */
export async function findAddressOwner(paths: HostPaths, config: NodeConfig): Promise<AddressOwner> {
  if (await isOnInterface(hostAndPort(config.advertise).host)) return null;
  const { isLocalAddress } = await import('./own-address.ts');
  const { host } = hostAndPort(config.listen);
  const canListen = isIP(host) === 0 || /^[0:.]+$/.test(host) || (await isLocalAddress(host));
  return judgeAddress({ answer: await askAddress(paths, config), canListen, bootId: readBootId() });
}

/**
 * Throws ClusterError 'refused' if `file` is this host's own configuration, root's or the node's, and another machine
 * has the node's address. If nobody has it, see `warnOfLostAddress`. Every command calls it, so it loads the rest only on
 * a host.
 */
export async function refuseOnClone(file: string, { stderr }: Pick<Context, 'stderr'>): Promise<void> {
  const paths = hostPaths();
  const isFile = (own: string): boolean => orElse(() => realpathSync(own) === realpathSync(file), false);
  if (process.platform !== 'linux' || ![paths.operatorConfig, paths.nodeConfig].some(isFile)) return;
  const { loadNodeConfig } = await import('../../config/node.ts');
  const config = orElse(() => loadNodeConfig(paths.nodeConfig), null);
  const owner = config && (await findAddressOwner(paths, config));
  if (!config || !owner) return;
  if (owner !== 'nobody') throw foreignAddressError(config, owner);
  const { loadClientConfig } = await import('../../config/client.ts');
  const addresses = orElse(() => loadClientConfig(paths.operatorConfig).addresses, []);
  await stderr.write(warnOfLostAddress(config, addresses));
}

const readvertise = 'claudecluster node readvertise ADDRESS';

const nextSteps = (nodeId: string, toKeep: string): string =>
  [
    'to make a clone harmless, and stop its services:',
    '  systemctl mask --now claudecluster claudecluster-services',
    "  systemctl stop 'claudecluster-*'",
    `to run ${nodeId} on this host: ${toKeep}`,
  ].join('\n');

/**
 * A host that has got a new address looks like a clone whose original is off, and may still use the other voters.
 * Throws ClusterError 'unavailable' without other voters, because only the original could respond, after its boot.
 * @param addresses those of root's configuration
 */
export function warnOfLostAddress(
  { nodeId, advertise }: Pick<NodeConfig, 'nodeId' | 'advertise'>,
  addresses: string[],
): string {
  const seen = `this host does not have the address of ${nodeId} (${advertise}), and nothing responds there`;
  const next = nextSteps(nodeId, readvertise);
  if (addresses.length > 0 && addresses.every((address) => address === advertise))
    throw new ClusterError('unavailable', seen, { nodeId, next });
  return `warning: ${seen}. If this host is a clone, the command goes to the original's cluster\n${next}\n`;
}

/** @param toKeep how this host becomes the node */
export function foreignAddressError(
  { nodeId, advertise }: Pick<NodeConfig, 'nodeId' | 'advertise'>,
  owner: 'original' | 'stranger',
  toKeep = readvertise,
): ClusterError {
  return new ClusterError('refused', `the address of ${nodeId} belongs to another machine`, {
    nodeId,
    seen:
      owner === 'original'
        ? `another machine runs ${nodeId} at ${advertise}, so this host is probably a clone of it`
        : `another machine responds at ${advertise}`,
    wanted: 'this host at that address. Nothing was changed',
    next: nextSteps(nodeId, toKeep),
  });
}

async function isOnInterface(host: string): Promise<boolean> {
  const own = Object.values(orElse(networkInterfaces, {})).flatMap((addresses = []) => addresses);
  const found = await lookup(host, { all: true }).catch(() => []);
  return found.some(({ address }) => isLoopback(address) || own.some((one) => one.address === address));
}

async function askAddress({ operatorConfig }: HostPaths, { nodeId, advertise }: NodeConfig): Promise<Answer> {
  if (!(await hasMachine(advertise))) return { from: 'nobody' };
  const [{ GrpcClientPool }, { loadTls }, { loadClientConfig }] = await Promise.all([
    import('../../api/client-pool.ts'),
    import('../../api/tls.ts'),
    import('../../config/client.ts'),
  ]);
  let pool: InstanceType<typeof GrpcClientPool> | undefined;
  try {
    const tls = loadTls(loadClientConfig(operatorConfig).tls);
    pool = new GrpcClientPool({ tls, channel: { connectTimeoutMs: answerMs } });
    const { bootId } = await pool.getConnection(advertise, nodeId).healthCheck(answerMs);
    return { from: 'node', bootId };
  } catch {
    return { from: 'stranger' };
  } finally {
    pool?.closeAll();
  }
}

/** A machine that refuses the connection exists too. */
function hasMachine(address: string): Promise<boolean> {
  const socket = connect({ ...hostAndPort(address), timeout: connectMs });
  return new Promise<boolean>((resolve) => {
    socket.once('connect', () => resolve(true));
    socket.once('timeout', () => resolve(false));
    socket.once('error', (error) => resolve(errno(error) === 'ECONNREFUSED'));
  }).finally(() => socket.destroy());
}
