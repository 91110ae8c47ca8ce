import { Client } from '@modelcontextprotocol/client';
import { InMemoryTransport, type McpServer } from '@modelcontextprotocol/server';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { fakeSession } from '../client/testing/world.ts';
import { ConciseServer } from './listed-schemas.ts';
import { deployInput } from './service-schemas.ts';
import { connectClient } from './testing/client.ts';

it("the list of tools takes at most 45.5 kB of an agent's context", async () => {
  const { tools } = await connectClient(fakeSession());
  expect(Buffer.byteLength(JSON.stringify(tools))).toBeLessThanOrEqual(45_500);
});

it('the list has every argument with its description and its limits', async () => {
  const { tools } = await connectClient(fakeSession());
  const listed = tools.find(({ name }) => name === 'deploy')?.inputSchema;
  expect({ ...listed, $schema: expect.any(String) }).toEqual(z.toJSONSchema(deployInput, { io: 'input' }));
});

it('the list outlines a result once, and the server checks the fields that it leaves out', async () => {
  const outputSchema = z.looseObject({
    count: z.number(),
    kind: z.enum(['a']).nullable(),
    last: z.looseObject({ id: z.string(), text: z.string().describe('data') }).nullable(),
  });
  const server: McpServer = new ConciseServer({ name: 'test', version: '1' });
  const answer = (id: unknown) => () => ({
    content: [],
    structuredContent: { count: 1, kind: null, last: { id, text: '' } },
  });
  server.registerTool('right', { outputSchema }, answer('a'));
  server.registerTool('wrong', { outputSchema }, answer(1));
  const client = new Client({ name: 'test', version: '1' });
  const [one, other] = InMemoryTransport.createLinkedPair();
  await server.connect(one);
  await client.connect(other);
  onTestFinished(() => client.close());
  const last = { type: ['object', 'null'], properties: { text: { type: 'string', description: 'data' } } };
  expect((await client.listTools()).tools.map((tool) => tool.outputSchema)).toEqual([
    { type: 'object', properties: { count: { type: 'number' }, kind: expect.anything(), last } },
    { type: 'object', description: 'like the result of right' },
  ]);
  expect((await client.callTool({ name: 'right' })).isError).toBeFalsy();
  expect((await client.callTool({ name: 'wrong' })).isError).toBe(true);
});
