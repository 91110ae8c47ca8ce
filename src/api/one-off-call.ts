/** Both ends of AgentService.RunCommand, which carries a one-off command and its streams. */
import type { ClientDuplexStream, ServerDuplexStream } from '@grpc/grpc-js';
import { z } from 'zod';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import {
  commandToSend,
  type OneOffInput,
  type OneOffIo,
  type OneOffRequest,
  type RunOneOff,
} from '../services/one-off-protocol.ts';
import { send, serverStream } from './calls.ts';
import { type ChannelSettings, createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { agentMethods } from './methods.ts';
import type { Proto, RunEventInput, RunEventMessage, RunInputMessage } from './proto.ts';
import { parseRequest } from './request-checks.ts';
import { oneOffLengthMax, oneOffSchema, windowSizeSchema } from './requests.ts';
import type { Tls } from './tls.ts';
import { windowBytes } from './transfer-client.ts';

type ServerCall = ServerDuplexStream<RunInputMessage, RunEventInput>;

export function serveOneOffs(runOneOff: RunOneOff, logger: Logger): (call: ServerCall) => void {
  return serverStream<RunInputMessage, RunEventInput, ServerCall>(logger, async (call, signal) => {
    const messages: AsyncIterator<RunInputMessage, undefined> = call.iterator({ destroyOnReturn: false });
    const { value: first } = await messages.next();
    const request = parseRequest(first?.request ?? '{}', oneOffSchema, 'run', oneOffLengthMax);
    const deliver = async (event: RunEventInput): Promise<void> => void (await send(call, event));
    const exitCode = await runOneOff(request, {
      signal,
      input: inputOf(messages),
      started: (run) => deliver({ started: JSON.stringify(run) }),
      stdout: (stdout) => deliver({ stdout }),
      stderr: (stderr) => deliver({ stderr }),
    });
    await deliver({ status: { exitCode } });
    // A client that writes to an ended call loses the output that it has not read, so it closes its side first.
    while (!(await messages.next()).done);
  });
}

async function* inputOf(messages: AsyncIterator<RunInputMessage, undefined>): AsyncGenerator<OneOffInput> {
  for (let next = await messages.next(); !next.done; next = await messages.next()) {
    const { stdin, endOfInput, resize } = next.value;
    if (stdin !== undefined) yield { stdin };
    if (endOfInput) yield { endOfInput };
    if (resize !== undefined) yield { resize: parseRequest(resize, windowSizeSchema, 'resize') };
  }
}

const startedSchema = z.object({ id: z.string(), version: z.string() });

/** The name of the field with the command says how it runs (requests.ts). */
function encodeRequest(request: OneOffRequest): string {
  if ('stop' in request) return JSON.stringify(request);
  const { argv, outside, ...options } = request;
  // 0.9.0 ignores unknown fields beside `argv`, and would run the command on the live data.
  if (request.onCopy !== undefined) return JSON.stringify({ ...options, outside, copyArgv: argv });
  return JSON.stringify(outside ? { ...options, outsideArgv: argv } : commandToSend({ ...options, argv }));
}

/** Returns the runner of one-off commands on this node. Each has a connection of its own. */
export function oneOffsOn(
  { nodeId, address }: { nodeId: string; address: string },
  { tls, proto, channel: settings }: { tls: Tls; proto: Proto; channel?: ChannelSettings },
): RunOneOff {
  return async (request, io) => {
    const channel = createChannel(address, tls, { ...settings, nodes: [nodeId], windowBytes });
    try {
      const limits = { timeoutMs: agentMethods.RunCommand.timeoutMs, signal: io.signal };
      const call = await channel.duplex(proto.agent.RunCommand, limits);
      call.write({ request: encodeRequest(request) });
      return await follow(call, io);
    } catch (thrown) {
      throw fromStatus(thrown, nodeId);
    } finally {
      channel.close();
    }
  };
}

async function follow(call: ClientDuplexStream<RunInputMessage, RunEventMessage>, io: OneOffIo): Promise<number> {
  let exitCode: number | undefined;
  let inputError: unknown;
  const passInput = async (): Promise<void> => {
    for await (const one of io.input) {
      if (exitCode !== undefined || call.destroyed) return;
      const message = 'resize' in one ? { resize: JSON.stringify(one.resize) } : one;
      await new Promise((resolve) => call.write(message as RunInputMessage, resolve));
    }
  };
  try {
    for await (const event of call) {
      const { started, stdout, stderr, status } = event as RunEventMessage;
      if (stdout !== undefined) await io.stdout(stdout);
      if (stderr !== undefined) await io.stderr(stderr);
      if (status) {
        exitCode = status.exitCode;
        call.end();
      }
      if (started === undefined) continue;
      await io.started(startedSchema.parse(JSON.parse(started)));
      passInput().catch((thrown: unknown) => {
        inputError = thrown;
        call.cancel();
      });
    }
  } catch (thrown) {
    if (exitCode === undefined) throw inputError ?? thrown;
  }
  if (exitCode === undefined) throw new ClusterError('unavailable', 'the call ended without an exit code');
  return exitCode;
}
