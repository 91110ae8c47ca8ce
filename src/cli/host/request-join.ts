/**
 * The client side of joining. The host authenticates the voter before it sends the token: the hash in the token
 * verifies the root, the root verifies the node CA, and that CA verifies the voter.
 */

import { request as httpsRequest, type RequestOptions } from 'node:https';
import { createRequest } from '../../api/ca.ts';
import { checkNodeIdentity } from '../../api/tls.ts';
import { checkTrust, type IssuingKeys, type Trust, trustSchema } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import { unseal } from '../../base/sealed.ts';
import type { Context } from '../../client/context.ts';
import { type JoinAnswer, joinAnswerSchema, joinPendingSchema } from '../../cluster/members/node-requests.ts';
import { parseToken } from '../../cluster/members/tokens.ts';
import { asClusterError, ClusterError, type ErrorCode, errorCodes } from '../../errors.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import { signedSchema } from '../../release/signed/keys.ts';
import { approvalWaitMark } from '../../services/previous-texts.ts';
import type { HostEtcd, NodeAddresses } from './host-check.ts';
import type { NodeFiles } from './node-files.ts';

/** Allows time for the voter to hash, sign and change its Raft group. */
const timeoutMs = 30_000;
const answerBytesMax = 1 << 20;

export interface JoinOptions {
  /** host:port of a voter's admission listener. */
  at: string;
  token: string;
  addresses: NodeAddresses;
  version: Pick<VersionInfo, 'protocol'>;
  /** The host is already a worker, and may only be admitted as one. */
  isWorker: boolean;
  /**
   * The host's etcd, or why it is unusable. The token decides the role, so a host without etcd can still join as a
   * worker.
   */
  etcd: HostEtcd | ClusterError;
  /** Called between attempts while an operator's approval is pending. Throws to stop waiting. */
  untilNextTry(): Promise<void>;
}

/** Throws ClusterError 'usage', 'denied', 'refused' or 'unavailable'. In that case nothing was written. */
export async function requestJoin(options: JoinOptions): Promise<NodeFiles> {
  const { at, token, addresses, version, isWorker, etcd: program, untilNextTry } = options;
  const { id, secret } = parseToken(token);
  const trust = await fetchTrust(at, token);
  const made = await Promise.all([createRequest(), createRequest(), createRequest(), createRequest()]);
  const [node, operator, etcd, peer] = made;
  const { nodeId, node: address, etcdClient, etcdPeer } = addresses;
  const asked = {
    id,
    secret,
    nodeId,
    address,
    protocol: version.protocol,
    ...(isWorker || program instanceof ClusterError
      ? {}
      : { etcd: { client: etcdClient, peer: etcdPeer, version: program.version ?? undefined } }),
    requests: { node: node.csr, operator: operator.csr, etcd: etcd.csr, peer: peer.csr },
  };
  const known: RequestOptions = {
    ca: trust.authorities.nodes,
    checkServerIdentity: (_host, { subjectaltname }) => checkNodeIdentity(trust.clusterId, subjectaltname),
  };
  const sendRequest = (): Promise<unknown> =>
    ask(at, 'POST', '/v1/join', known, JSON.stringify(asked)).catch((thrown: unknown) => {
      // The token is for a voter, and the request has no etcd in it.
      if (program instanceof ClusterError && asClusterError(thrown).code === 'usage') throw program;
      throw thrown;
    });
  let reply = await sendRequest();
  while (joinPendingSchema.safeParse(reply).success) {
    await untilNextTry();
    reply = await sendRequest();
  }
  const answer = joinAnswerSchema.parse(reply);
  const { certificates, voters, voterIds, role } = answer;
  const files: NodeFiles = {
    role,
    addresses,
    trust,
    voters,
    voterIds,
    node: { certPem: certificates.node, keyPem: node.keyPem },
    operator: { certPem: certificates.operator, keyPem: operator.keyPem },
    ...(answer.trustedKeys !== undefined && { trustedKeys: signedSchema.parse(answer.trustedKeys) }),
  };
  return role === 'worker' ? files : { ...files, voter: voterPart(answer, trust, { node, etcd, peer }) };
}

/**
 * Fetches the cluster's CAs from `at` and verifies them against the token. Throws ClusterError 'usage', 'denied' or
 * 'unavailable'.
 */
export async function fetchTrust(at: string, token: string): Promise<Trust> {
  const trust = trustSchema.parse(await ask(at, 'GET', '/v1/trust', { rejectUnauthorized: false }));
  checkTrust(trust, parseToken(token).root);
  return trust;
}

/** Poll interval while this host waits for approval, in ms. */
const approvalPollMs = 2_000;

/** Returns the pause between requests that await approval. @param next what to do after an interrupt */
export function waitForApproval(ctx: Context, nodeId: string, next: string): () => Promise<void> {
  const signal = ctx.interrupts();
  let reported = false;
  return async () => {
    if (!reported)
      await ctx.stderr.write(
        `${approvalWaitMark} to run this before the token expires: claudecluster nodes approve ${nodeId}\n`,
      );
    reported = true;
    await ctx.clock.sleep(approvalPollMs, signal);
    if (signal.aborted)
      throw new ClusterError('refused', `interrupted before ${nodeId} was approved`, { nodeId, next });
  };
}

type Keys = Record<'node' | 'etcd' | 'peer', { keyPem: string }>;

/** Returns the files of a voter from the response. Throws ClusterError 'internal' if it lacks one. */
export function voterPart(answer: JoinAnswer, { clusterId }: Trust, keys: Keys): NonNullable<NodeFiles['voter']> {
  const { certificates, group, issuing } = answer;
  if (!certificates.etcd || !certificates.peer || !group || !issuing) {
    throw new ClusterError('internal', 'the join response lacks data that a voter needs');
  }
  return {
    etcd: { certPem: certificates.etcd, keyPem: keys.etcd.keyPem },
    peer: { certPem: certificates.peer, keyPem: keys.peer.keyPem },
    others: group.clients,
    issuing: JSON.parse(unseal(issuing, keys.node.keyPem)) as IssuingKeys,
    bootstrap: { clusterId, kind: 'join', initialCluster: group.members, nodes: [] },
  };
}

function ask(at: string, method: string, path: string, tls: RequestOptions, body?: string): Promise<unknown> {
  const { host, port } = hostAndPort(at);
  const unreachable = (cause: Error): ClusterError =>
    new ClusterError(
      'unavailable',
      `no voter accepts join requests at ${at}`,
      {
        seen: cause.message,
        wanted: 'a voter with a valid join token',
        next: 'create a new token on a voter (claudecluster token create), and check that its port is reachable from this host',
      },
      cause,
    );
  return new Promise((resolve, reject) => {
    const options = { ...tls, host, port, method, path, timeout: timeoutMs, agent: false };
    const request = httpsRequest(options, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        text += chunk;
        if (text.length > answerBytesMax) request.destroy(new Error('the answer is too large'));
      });
      response.on('end', () => {
        try {
          const value = JSON.parse(text) as { error?: unknown };
          if (response.statusCode === 200) resolve(value);
          else reject(errorFrom(value.error));
        } catch (cause) {
          reject(unreachable(cause as Error));
        }
      });
      response.on('error', (cause) => reject(unreachable(cause)));
    });
    request.on('timeout', () => request.destroy(new Error(`no answer within ${timeoutMs / 1_000} s`)));
    request.on('error', (cause) => reject(unreachable(cause)));
    request.end(body);
  });
}

/** Converts the voter's error response. Only string fields are kept. */
function errorFrom(value: unknown): ClusterError {
  const { code, message, ...rest } = (typeof value === 'object' && value !== null ? value : {}) as Record<
    string,
    unknown
  >;
  const known = errorCodes.find((one): one is ErrorCode => one === code) ?? 'refused';
  const words = Object.entries(rest).flatMap(([name, text]) => (typeof text === 'string' ? [[name, text]] : []));
  return new ClusterError(known, String(message ?? 'the voter refused the request'), Object.fromEntries(words));
}
