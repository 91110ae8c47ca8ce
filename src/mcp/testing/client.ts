/** Test support for tools: a client that is connected to a server with a fake session. */
import { Client } from '@modelcontextprotocol/client';
import { InMemoryTransport } from '@modelcontextprotocol/server';
import { onTestFinished } from 'vitest';
import type { Session } from '../../client/session.ts';
import { fakeClock, fakeWorld } from '../../client/testing/world.ts';
import type { Clock } from '../../ports/clock.ts';
import { createMcpServer } from '../server.ts';

export async function connectClient(session: Session, clock: Clock = fakeClock()) {
  const { ctx } = fakeWorld(session, { clock, env: { PATH: '/nonexistent' } });
  const server = createMcpServer(ctx, '/etc/claudecluster.yaml', '0.1.0');
  const client = new Client({ name: 'test', version: '1' });
  const [one, other] = InMemoryTransport.createLinkedPair();
  await server.connect(one);
  await client.connect(other);
  onTestFinished(() => client.close());
  // With the list, the client checks each result against the listed schema.
  const { tools } = await client.listTools();
  const progress: unknown[] = [];
  const call = async (name: string, input: Record<string, unknown>) => {
    const result = await client.callTool(
      { name, arguments: input },
      { onprogress: ({ message }) => progress.push(message) },
    );
    const text = (result.content as { text: string }[]).map((part) => part.text).join('\n');
    return { text, isError: result.isError === true, output: result.structuredContent };
  };
  return { client, tools, call, progress };
}
