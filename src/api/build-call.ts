/** Both ends of AgentService.RunBuild, which carries the source to a build host, and the build's output back. */
import { PassThrough, Writable } from 'node:stream';
import type { ClientDuplexStream, ServerDuplexStream } from '@grpc/grpc-js';
import { parseBuildResult } from '../agent/services/builds/build-messages.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { BuildResult } from '../ports/builds.ts';
import type { Logger } from '../ports/logger.ts';
import { sendRelease } from '../release/exchange.ts';
import type { ReleaseSource } from '../release/list.ts';
import { changedDuringUpload } from '../release/upload.ts';
import type { BuildWatch, RunBuild } from '../services/build-protocol.ts';
import { callerOf, send, serverStream } from './calls.ts';
import { type ChannelSettings, createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { agentMethods } from './methods.ts';
import type { BuildEventMessage, BuildInputMessage, Proto } from './proto.ts';
import { parseRequest } from './request-checks.ts';
import { buildTicketSchema } from './requests.ts';
import { needService } from './service-rights.ts';
import type { Tls } from './tls.ts';
import { windowBytes, writeInChunks } from './transfer-client.ts';

type ServerCall = ServerDuplexStream<BuildInputMessage, BuildEventMessage>;
type ClientCall = ClientDuplexStream<BuildInputMessage, BuildEventMessage>;

/** The `result` before an error. */
const noResult = 'null';

/** The leader has checked the caller's other rights before it issued the ticket. A worker could not check them. */
export function serveBuilds(runBuild: RunBuild, logger: Logger): (call: ServerCall) => void {
  return serverStream<BuildInputMessage, BuildEventMessage, ServerCall>(logger, async (call, signal) => {
    const messages: AsyncIterator<BuildInputMessage, undefined> = call.iterator({ destroyOnReturn: false });
    const { value: first } = await messages.next();
    const ticket = parseRequest(first?.request ?? '{}', buildTicketSchema, 'build');
    needService(callerOf(call), ticket.service);
    const deliver = async (event: BuildEventMessage): Promise<void> => void (await send(call, event));
    let result = noResult;
    try {
      const [output, log] = [(data: Buffer) => deliver({ data }), (log: Buffer) => deliver({ log })];
      result = JSON.stringify(await runBuild(ticket, { signal, input: dataOf(messages), output, log }));
    } finally {
      // An error overtakes the output that the client has not read yet, and the last lines explain a failure.
      await deliver({ result });
      while (!(await messages.next()).done);
    }
  });
}

async function* dataOf(messages: AsyncIterator<BuildInputMessage, undefined>): AsyncGenerator<Uint8Array> {
  for (let next = await messages.next(); !next.done; next = await messages.next())
    if (next.value.data !== undefined) yield next.value.data;
}

/** Returns the runner of builds on this node. Each has a connection of its own, which pings keep open while it is silent. */
export function buildsOn(
  { nodeId, address }: { nodeId: string; address: string },
  { tls, proto, channel: settings }: { tls: Tls; proto: Proto; channel?: ChannelSettings },
) {
  return async (
    { service, id }: Parameters<RunBuild>[0],
    source: ReleaseSource,
    watch: BuildWatch,
  ): Promise<BuildResult & { bytesTransferred: number }> => {
    const channel = createChannel(address, tls, { ...settings, nodes: [nodeId], windowBytes });
    try {
      const limits = { timeoutMs: agentMethods.RunBuild.timeoutMs, signal: watch.signal };
      const attempt = async (mayRepeat: boolean): Promise<Attempt> => {
        const call = await channel.duplex(proto.agent.RunBuild, limits);
        call.write({ request: JSON.stringify({ service, id, mayRepeat }) });
        return follow(call, source, watch);
      };
      const first = await attempt(true);
      const second = first.result === JSON.stringify('repeat') ? await attempt(false) : undefined;
      const built = parseBuildResult((second ?? first).result);
      if (built === null) throw new ClusterError('unavailable', 'the call ended without a release');
      return { ...built, bytesTransferred: first.bytesTransferred + (second?.bytesTransferred ?? 0) };
    } catch (thrown) {
      throw explain(fromStatus(thrown, nodeId), nodeId, watch.signal?.aborted === true);
    } finally {
      channel.close();
    }
  };
}

function explain(error: ClusterError, nodeId: string, isCancelled: boolean): ClusterError {
  if (isCancelled) return new ClusterError('unavailable', `the build on ${nodeId} was cancelled`, { nodeId }, error);
  // The node names itself in its own errors.
  if (error.code !== 'unavailable' || error.detail.nodeId !== undefined) return error;
  const detail = { nodeId, seen: error.message, next: 'deploy again; no service was changed' };
  return new ClusterError('unavailable', `no connection to the build on ${nodeId}`, detail, error);
}

interface Attempt {
  /** What `RunBuild` has returned, as JSON. */
  result: string;
  bytesTransferred: number;
}

async function follow(call: ClientCall, source: ReleaseSource, { log, onProgress }: BuildWatch): Promise<Attempt> {
  const over = new AbortController();
  let bytesTransferred = 0;
  let result: string | undefined;
  let uploadError: unknown;
  const input = new PassThrough();
  const output = new Writable({
    write: writeInChunks(async (data) => {
      if (over.signal.aborted) return;
      bytesTransferred += data.length;
      await new Promise((resolve) => call.write({ data }, resolve));
    }),
  });
  sendRelease(source, { input, output, signal: over.signal, onProgress }, changedDuringUpload).catch((thrown) => {
    if (over.signal.aborted) return;
    uploadError = asClusterError(thrown);
    call.cancel();
  });
  try {
    for await (const event of call as AsyncIterable<BuildEventMessage>) {
      // The upload does not read while it sends its list, and then discards what follows its one message.
      if (event.data !== undefined) input.write(event.data);
      if (event.log !== undefined) await log(event.log);
      if (event.result === undefined) continue;
      result = event.result;
      over.abort();
      call.end();
    }
  } catch (thrown) {
    if ((result ?? noResult) === noResult) throw uploadError ?? thrown;
  } finally {
    over.abort();
  }
  return { result: result ?? noResult, bytesTransferred };
}
