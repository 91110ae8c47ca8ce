/** The worker's side of WorkerService: a connection to one voter, for reports and queries. */
import { type ClientDuplexStream, type StatusObject, status as statusCodes } from '@grpc/grpc-js';
import { parseAs } from '../base/parse-as.ts';
import type { VoterConnection, VoterStream } from '../cluster/members/link.ts';
import { type Reply, replySchema } from '../cluster/members/news.ts';
import type { NodeRecord } from '../cluster/members/records.ts';
import { ClusterError } from '../errors.ts';
import { type ChannelSettings, createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import type { DocumentMessage, Proto } from './proto.ts';
import type { Tls } from './tls.ts';

type Call = ClientDuplexStream<DocumentMessage, DocumentMessage>;

/** Connects on the first call. Throws ClusterError 'usage' for an invalid address. */
export function connectVoter(proto: Proto, address: string, tls: Tls, settings: ChannelSettings): VoterConnection {
  const channel = createChannel(address, tls, settings);
  return {
    address,
    async attach(timeoutMs, lifeMs) {
      const call = await channel.duplex(proto.worker.Attach, { timeoutMs: lifeMs });
      return acceptedStream(call, address, timeoutMs);
    },
    ask: async (json, timeoutMs) => (await channel.unary(proto.worker.Ask, { json }, { timeoutMs })).json,
    close: channel.close,
  };
}

/** Resolves when the voter's headers confirm the stream. Throws ClusterError if the voter does not accept it. */
function acceptedStream(call: Call, address: string, timeoutMs: number): Promise<VoterStream> {
  const ended = new AbortController();
  call.once('status', (status: StatusObject) => {
    const isOver = status.code === statusCodes.OK;
    ended.abort(isOver ? new ClusterError('unavailable', `${address} ended the stream`) : fromStatus(status, address));
  });
  const waiting: ((reply: Reply | ClusterError) => void)[] = [];
  call.on('data', ({ json }: DocumentMessage) => {
    const parsed = parseAs(json, replySchema);
    const problem = 'problem' in parsed ? parsed.problem : '';
    waiting.shift()?.(
      'value' in parsed ? parsed.value : new ClusterError('internal', `${address} sent an invalid reply: ${problem}`),
    );
  });
  ended.signal.addEventListener('abort', () => {
    for (const deliver of waiting.splice(0)) deliver(ended.signal.reason);
  });
  const report = (record: NodeRecord): Promise<Reply> =>
    new Promise((resolve, reject) => {
      if (ended.signal.aborted) return reject(ended.signal.reason);
      waiting.push((reply) => (reply instanceof ClusterError ? reject(reply) : resolve(reply)));
      call.write({ json: JSON.stringify(record) });
    });
  const goodbye = (): Promise<void> =>
    new Promise((done) => {
      if (ended.signal.aborted) return done();
      ended.signal.addEventListener('abort', () => done());
      call.end();
    });
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => {
      call.cancel();
      reject(new ClusterError('unavailable', `${address} did not accept the stream within ${timeoutMs} ms`));
    }, timeoutMs);
    call.once('metadata', () => {
      clearTimeout(late);
      resolve({ report, goodbye, ended: ended.signal });
    });
    ended.signal.addEventListener('abort', () => {
      clearTimeout(late);
      reject(ended.signal.reason);
    });
  });
}
