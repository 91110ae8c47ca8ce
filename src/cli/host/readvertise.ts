/**
 * Changes this node's address: gets certificates for it from a voter, writes the configuration, and restarts the
 * daemon. Each file is replaced atomically and the keys do not change, so the command can be repeated after a crash.
 * The only voter issues its own certificates, so it also moves when its former address is gone and its etcd is down.
 */

import { parse } from 'yaml';
import { hostAndPort } from '../../base/address.ts';
import { nodePaths } from '../../base/paths.ts';
import { shellWord } from '../../base/shell.ts';
import { readUserText } from '../../base/user-text.ts';
import { type Context, withSession } from '../../client/context.ts';
import {
  type ReadvertiseAnswer,
  type ReadvertiseRequest,
  readvertiseAnswerSchema,
} from '../../cluster/members/node-requests.ts';
import { certificateLifeMs, type NodeConfig } from '../../config/node.ts';
import { issueNodeCertificates } from '../../daemon/certificates/issue.ts';
import { readKeys, requestsFor, writeCertificates } from '../../daemon/certificates/own-files.ts';
import { findNextEtcd } from '../../daemon/etcd/find.ts';
import { isOnlyMember } from '../../daemon/etcd/other-members.ts';
import { ClusterError, type ErrorCode } from '../../errors.ts';
import { readHolders } from '../../guard/trial/holders-file.ts';
import { asOwner, asOwnerAsync } from '../../root/as-owner.ts';
import { daemonUnit, type HostPaths } from '../../systemd/host-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { askAsNode, type VoterRequest } from './ask-as-node.ts';
import { changeNode, editNodeConfig, type HostNode, writeRootAddresses } from './change-node.ts';
import { type AddressOwner, findAddressOwner, foreignAddressError } from './clone.ts';
import { hostOf } from './host-check.ts';
import { listenAt } from './node-files.ts';
import { checkOwnAddress } from './own-address.ts';
import { waitUntilReady } from './wait-until-ready.ts';

/** Allows time for the node to stop, start and catch up. */
const startMs = 360_000;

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
  return changeNode(paths, 'readvertise', async (node) => {
    const { config, owner } = node;
    const { nodeId } = config;
    const ask = await requestFor(node, host);
    const { address } = ask;
    const isAlone = via === undefined && ask.etcd && asOwner(owner, () => isOnlyMember(nodePaths(config.own).data));
    const addressOwner = await findAddressOwner(paths, config);
    // The other voters would take the node away from the machine that runs it.
    if (addressOwner === 'original' && !isAlone)
      throw foreignAddressError(config, addressOwner, 'shut that machine down, and repeat the command');
    if (addressOwner === 'original') await ctx.stderr.write(besideOriginal(config));
    const answer = isAlone ? await answerAlone(node, ask, addressOwner) : await askOtherVoters(node, ask, via);
    asOwner(owner, () => writeCertificates(config, answer.certificates));
    writeConfigurations(node, host, answer);
    await ctx.stderr.write(`${nodeId} has certificates for ${address}; restarting ${daemonUnit}\n`);
    await systemctl(['restart', '--no-block', daemonUnit]);
    await waitUntilReady(ctx, { config: paths.operatorConfig, nodeId, withinMs: startMs, address });
    return {
      verb: 'readvertise',
      nodeId,
      address,
      ...(isAlone && { workers: await redirectWorkers(ctx, paths, address) }),
    };
  });
}

const besideOriginal = ({ nodeId, advertise }: NodeConfig): string =>
  `warning: another machine still runs ${nodeId} at ${advertise}. This host becomes a second cluster with the same keys, services, schedules and snapshot repository\n`;

/** The same port at another host. */
const withHost = (address: string, host: string): string => `${host}:${hostAndPort(address).port}`;

async function requestFor({ config, owner }: HostNode, host: string): Promise<ReadvertiseRequest> {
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

function send(config: NodeConfig, ask: ReadvertiseRequest, targets: VoterTargets, ...alsoFinal: ErrorCode[]) {
  const isFinal: ErrorCode[] = ['update-running', 'quorum-unsafe', 'not-found', ...alsoFinal];
  return askAsNode(config, { ...targets, ask, read: (answer) => readvertiseAnswerSchema.parse(answer), isFinal });
}

async function askOtherVoters(
  { config, paths }: HostNode,
  ask: ReadvertiseRequest,
  via: string | undefined,
): Promise<ReadvertiseAnswer> {
  const result = await send(config, ask, votersToAsk(config, paths, via));
  if ('answer' in result) return result.answer;
  throw new ClusterError('unavailable', 'no other voter issued certificates for the new address', {
    nodeId: config.nodeId,
    seen: result.silent.join('; ') || 'this host knows no other node',
    next: 'specify a voter that is reachable from this host: --via HOST:7420',
  });
}

/**
 * The only voter asks its own daemon, which refuses during an update and takes the voter hold. A daemon that does not
 * respond leads nothing, so the command goes on without it. The certificates name both addresses, so that the node
 * starts with either configuration after a power cut. A clone asks nobody, because the original would take the request
 * as its own.
 */
async function answerAlone(
  { config, owner }: HostNode,
  ask: ReadvertiseRequest,
  addressOwner: AddressOwner,
): Promise<ReadvertiseAnswer> {
  const { nodeId, advertise, own } = config;
  const addresses = addressOwner === null ? [advertise] : [];
  const result = await send(config, ask, { addresses, nodes: [nodeId] }, 'refused');
  const others = 'answer' in result ? result.answer : { voters: [], voterIds: [], clients: [] };
  const wanted = { nodeId, addresses: [ask.address, advertise], requests: ask.requests };
  const certificates = await asOwnerAsync(owner, () =>
    issueNodeCertificates(nodePaths(own).data, { ...wanted, lifeMs: certificateLifeMs(config) }),
  );
  return { ...others, certificates };
}

/** Root's configuration has both addresses until the node's is written, so that root reaches it after a power cut. */
function writeConfigurations({ paths, config }: HostNode, host: string, answer: ReadvertiseAnswer): void {
  const own = { nodeId: config.nodeId, address: withHost(config.advertise, host) };
  writeRootAddresses(paths, own, { ...answer, voters: [config.advertise, ...answer.voters] });
  editNodeConfig(paths, (document) => {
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
    if (document.has('voters') && answer.voters.length > 0) document.set('voters', answer.voters);
  });
  writeRootAddresses(paths, own, answer);
}

/** Workers know only the former address of their only voter. Prints and returns the command for each of them. */
async function redirectWorkers(
  ctx: Context,
  paths: HostPaths,
  via: string,
): Promise<{ nodeId: string; command: string }[]> {
  const { nodes } = await withSession(ctx, { config: paths.operatorConfig }, ({ control }) => control.status());
  const workers = nodes
    .filter(({ role, status }) => role === 'worker' && status !== 'pending_approval')
    .map(({ nodeId, address }) => ({
      nodeId,
      command: `claudecluster node readvertise ${shellWord(hostAndPort(address).host)} --via ${shellWord(via)}`,
    }));
  const lines = workers.map(({ nodeId, command }) => `  on ${nodeId}: ${command}\n`);
  const headline = 'The workers keep running their services, but they need the new address. Run this as root:\n';
  if (lines.length > 0) await ctx.stderr.write(headline + lines.join(''));
  return workers;
}
