/**
 * A client that fails over between nodes, starting with the address that worked last. It follows redirects from a
 * worker to the voters, and from a voter to the leader. Only the named node may answer as the leader.
 */
import type { MethodDefinition } from '@grpc/grpc-js';
import { isAddress } from '../base/address.ts';
import { asClusterError, ClusterError, isStoreOutage } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { type Channel, type ChannelSettings, createChannel, RouteError } from './channel.ts';
import { fromStatus, isUnknownCall } from './errors.ts';
import type { DocumentMessage } from './proto.ts';
import type { ReleaseCheck } from './release-check.ts';
import type { Tls } from './tls.ts';

export interface FailoverOptions {
  /** host:port of nodes; the first that answers is kept. */
  addresses: readonly string[];
  tls: Tls;
  logger?: Logger;
  channel?: ChannelSettings;
  /** Opens the channel to one of `addresses`. Default, and for undefined: a channel with the settings in `channel`. */
  open?: (address: string) => Channel | undefined;
  /** Returns the address at which this client can reach a node. Default: the node's own address. */
  reach?: (node: { nodeId: string; address: string }) => Promise<string>;
}

/** A request and the parser for its response. */
export interface FailoverRequest<Request, T> {
  method: MethodDefinition<Request, DocumentMessage>;
  request: Request;
  /** @param address of the node that answered */
  read: (json: string, address: string) => T;
  /** Milliseconds for one node's answer. */
  timeoutMs: number;
  /** Any other request is sent only after the check of the node's release. */
  isReadOnly: boolean;
}

export interface FailoverClient {
  /** The node that is asked first. */
  first: () => Channel;
  /** The node that responded last among those in `addresses`. */
  entry: () => Channel;
  /** Reports a failed node. The next request starts with another one, preferably one that the error names. */
  failed: (channel: Channel, error: ClusterError) => void;
  /** Tries each node until one answers. Use it only for requests that are safe to repeat. */
  ask: <Request, T>(call: FailoverRequest<Request, T>) => Promise<T>;
  /** Tries the first node and follows only redirects to the leader. A node that redirects has changed nothing. */
  askLeader: <Request, T>(call: FailoverRequest<Request, T>) => Promise<T>;
  close: () => void;
}

/** Combines the failures of all addresses into one error. */
function allFailedError(errors: { address: string; error: ClusterError }[]): ClusterError {
  const [only] = errors;
  if (errors.length === 1 && only !== undefined) return only.error;
  // A running voter's report of a lost quorum is more useful than the connection errors.
  const lostQuorum = errors.find(({ error }) => isStoreOutage(error));
  if (lostQuorum !== undefined) return lostQuorum.error;
  const knowsLeader = errors.some(({ error }) => namesLeader(error));
  return new ClusterError('unavailable', `cannot reach ${knowsLeader ? 'the leader' : 'any node'} of the cluster`, {
    seen: errors
      .filter(({ error }, index) => errors.findIndex((one) => one.error === error) === index)
      .map(({ address, error }) => (error.message.includes(address) ? error.message : `${address}: ${error.message}`))
      .join('; '),
    wanted: knowsLeader ? 'a response from the leader' : 'a response from any node',
    next:
      errors.find(({ error }) => error instanceof RouteError)?.error.detail.next ??
      'check that the daemons are running and that the configured addresses are correct',
  });
}

/** Checks whether another node might succeed after this error. */
export function shouldFailOver(error: ClusterError): boolean {
  return error.code === 'unavailable' || namesLeader(error);
}

const namesLeader = ({ code, detail }: ClusterError): boolean => code === 'not-leader' && detail.leader !== undefined;

class OldNodeError extends ClusterError {}

/** Another node may run a newer release, which serves the call. */
const needsNewerNode = (error: ClusterError): boolean => error instanceof OldNodeError || isUnknownCall(error);

/** Maximum number of attempts while the leadership keeps moving. */
const maxLeaderAttempts = 4;

/** After a sign of an outage, a request waits for all hosts that are switched off at once instead of one by one. */
function createDialer(channels: readonly Channel[]) {
  const attempts = new Map<Channel, Promise<void>>();
  const dial = (channel: Channel): Promise<void> => attempts.getOrInsertComputed(channel, () => channel.connect());
  const dialAll = (): void => {
    for (const channel of channels) dial(channel).catch(() => {});
  };
  return {
    dialAll,
    connect: (channel: Channel): Promise<void> =>
      dial(channel).catch((thrown: unknown) => {
        dialAll();
        throw thrown;
      }),
  };
}

/** Connects on the first request. Throws ClusterError 'usage' for invalid addresses. */
export function createFailoverClient(options: FailoverOptions, checkRelease: ReleaseCheck): FailoverClient {
  const channels = [...new Set(options.addresses)].map(
    (one) => options.open?.(one) ?? createChannel(one, options.tls, options.channel),
  );
  if (channels.length === 0) throw new ClusterError('usage', 'no node address is configured');
  const leaders = new Map<string, Channel>();
  let at = 0;
  let entry = channels[0] as Channel;
  const responded = (channel: Channel): void => {
    if (options.addresses.includes(channel.address)) entry = channel;
  };
  const add = (channel: Channel): number => channels.push(channel) - 1;
  /** Tries the voters that the error names next. */
  const learn = ({ detail }: ClusterError): void => {
    const settings = { ...options.channel, nodes: detail.voterIds ?? options.channel?.nodes };
    const [first] = (detail.voters ?? []).filter(isAddress).map((address) => {
      const known = channels.findIndex((one) => one.address === address);
      return known >= 0 ? known : add(createChannel(address, options.tls, settings));
    });
    if (first !== undefined) at = first;
  };
  const follow = async ({ detail: { leader } }: ClusterError): Promise<void> => {
    if (leader === undefined) return;
    const { nodeId } = leader;
    const address = (await options.reach?.(leader)) ?? leader.address;
    const known = leaders.get(`${nodeId} ${address}`);
    const channel = known ?? createChannel(address, options.tls, { ...options.channel, nodes: [nodeId] });
    leaders.set(`${nodeId} ${address}`, channel);
    at = known === undefined ? add(channel) : channels.indexOf(channel);
  };
  const order = (): Channel[] => [...channels.slice(at), ...channels.slice(0, at)];

  const askOne = async <Request, T>(channel: Channel, call: FailoverRequest<Request, T>): Promise<T> => {
    const { method, request, read, timeoutMs, isReadOnly } = call;
    const checked = checkRelease(channel);
    const refuseOld = async (): Promise<void> => {
      const refusal = await checked;
      if (refusal !== null) throw new OldNodeError(refusal.code, refusal.message, refusal.detail);
    };
    try {
      if (!isReadOnly) await refuseOld();
      // A read goes out together with the check, so that the check adds no round trip.
      const reply = await channel.unary(method, request, { timeoutMs }).finally(refuseOld);
      at = channels.indexOf(channel);
      responded(channel);
      return read(reply.json, channel.address);
    } catch (thrown) {
      const error = fromStatus(thrown, channel.address);
      if (namesLeader(error)) responded(channel);
      throw error;
    }
  };

  const ask: FailoverClient['ask'] = async (call) => {
    const errors: { address: string; error: ClusterError }[] = [];
    const asked = new Set<Channel>();
    const dialer = createDialer(channels);
    for (;;) {
      const channel = order().find((one) => !asked.has(one));
      if (channel === undefined) {
        // The next request goes to the voter that runs.
        const running = [...asked][errors.findIndex(({ error }) => isStoreOutage(error))];
        if (running !== undefined) at = channels.indexOf(running);
        throw errors.find(({ error }) => needsNewerNode(error))?.error ?? allFailedError(errors);
      }
      asked.add(channel);
      try {
        await dialer.connect(channel);
        return await askOne(channel, call);
      } catch (thrown) {
        const error = asClusterError(thrown);
        if (!shouldFailOver(error) && !needsNewerNode(error)) throw error;
        options.logger?.debug({ address: channel.address, error: error.message }, 'asking another node');
        errors.push({ address: channel.address, error });
        if (isStoreOutage(error)) dialer.dialAll();
        learn(error);
        await follow(error);
      }
    }
  };

  const askLeader: FailoverClient['askLeader'] = async (call) => {
    for (let moves = 1; ; moves += 1) {
      try {
        return await askOne(channels[at] as Channel, call);
      } catch (thrown) {
        const error = asClusterError(thrown);
        if (!namesLeader(error) || moves === maxLeaderAttempts) throw error;
        await follow(error);
      }
    }
  };

  return {
    first: () => channels[at] as Channel,
    entry: () => entry,
    failed: (channel, error) => {
      if (channels.indexOf(channel) === at) at = (at + 1) % channels.length;
      learn(error);
    },
    ask,
    askLeader,
    close: () => {
      for (const channel of channels) channel.close();
    },
  };
}
