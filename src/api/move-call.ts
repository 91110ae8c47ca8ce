/** Both ends of AgentService.ReadMovingData, which carries one pass of a move between the steps of two hosts. */
import type { Duplex } from 'node:stream';
import type { ClientDuplexStream, ServerDuplexStream } from '@grpc/grpc-js';
import { z } from 'zod';
import { checkServiceName } from '../base/service-names.ts';
import type { Logger } from '../ports/logger.ts';
import { runIdSchema } from '../services/messages/fields.ts';
import { written } from '../services/one-off-protocol.ts';
import { callerOf, send, serverStream } from './calls.ts';
import { createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { agentMethods } from './methods.ts';
import type { NodeServices } from './node-services.ts';
import type { MoveChunkMessage, Proto } from './proto.ts';
import { parseRequest } from './request-checks.ts';
import type { Tls } from './tls.ts';
import { windowBytes } from './transfer-client.ts';

type ServerCall = ServerDuplexStream<MoveChunkMessage, MoveChunkMessage>;
type Messages = AsyncIterator<MoveChunkMessage, undefined>;

const requestSchema = z.object({ service: z.string(), sender: runIdSchema });
/** A pass keeps both hosts and their link busy, so a ping may take long. */
const pingTimeoutMs = 30_000;

async function passOn(messages: Messages, to: Duplex): Promise<void> {
  for (let next = await messages.next(); !next.done; next = await messages.next())
    if (next.value.data !== undefined) await written(to, next.value.data);
}

export function serveMovingData(admit: NodeServices['admitMove'], logger: Logger): (call: ServerCall) => void {
  return serverStream<MoveChunkMessage, MoveChunkMessage, ServerCall>(logger, async (call, signal) => {
    const messages: Messages = call.iterator({ destroyOnReturn: false });
    const { value: first } = await messages.next();
    const { service, sender } = parseRequest(first?.request ?? '{}', requestSchema, 'move');
    const step = await admit(checkServiceName(service), sender, callerOf(call).name, signal);
    const close = (): void => void step.destroy();
    signal.addEventListener('abort', close);
    try {
      if (!(await send(call, { data: Buffer.alloc(0) }))) return;
      passOn(messages, step).then(() => step.end(), close);
      for await (const data of step) await send(call, { data });
    } catch {
      // The two steps decide whether the pass is complete.
    } finally {
      close();
    }
  });
}

/**
 * Resolves once the source has admitted the stream. The function then relays until the source has ended it. Both throw
 * ClusterError.
 */
export async function openMovingData(
  { nodeId, address }: { nodeId: string; address: string },
  request: z.infer<typeof requestSchema>,
  { tls, proto, signal }: { tls: Tls; proto: Proto; signal: AbortSignal },
): Promise<(local: Duplex) => Promise<void>> {
  const channel = createChannel(address, tls, { nodes: [nodeId], windowBytes, pingTimeoutMs });
  const fail = (thrown: unknown): never => {
    channel.close();
    throw fromStatus(thrown, address);
  };
  // Once it is admitted, the stream outlasts the signal, so that the last bytes of a closed socket still arrive.
  const giveUp = (): void => channel.close();
  signal.addEventListener('abort', giveUp);
  try {
    const limits = { timeoutMs: agentMethods.ReadMovingData.timeoutMs };
    const call: ClientDuplexStream<MoveChunkMessage, MoveChunkMessage> = await channel.duplex(
      proto.agent.ReadMovingData,
      limits,
    );
    const messages: Messages = call.on('error', () => {}).iterator({ destroyOnReturn: false });
    call.write({ request: JSON.stringify(request) });
    await messages.next();
    return async (local) => {
      const passInput = async (): Promise<void> => {
        for await (const data of local) await new Promise((resolve) => call.write({ data }, resolve));
      };
      void passInput()
        .catch(() => {})
        .finally(() => call.end());
      await passOn(messages, local).then(() => channel.close(), fail);
    };
  } catch (thrown) {
    return fail(thrown);
  } finally {
    signal.removeEventListener('abort', giveUp);
  }
}
