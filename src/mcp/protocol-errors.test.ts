/** The error codes that MCP defines, requested over HTTP as a client would. */
import { CLIENT_CAPABILITIES_META_KEY, createMcpHandler } from '@modelcontextprotocol/server';
import { expect, it } from 'vitest';
import { fakeRecord } from '../client/testing/documents.ts';
import { fakeSession, fakeWorld } from '../client/testing/world.ts';
import { ClusterError } from '../errors.ts';
import { createMcpServer } from './server.ts';
import { tasksExtension } from './tasks.ts';

const protocolVersion = '2026-07-28';
const getUpdate = async (id: string) => {
  if (id === 'u-1') return fakeRecord();
  throw new ClusterError('not-found', `there is no update ${id}`);
};

async function ask(method: string, name: string, params: object, capabilities: object = {}) {
  const { ctx } = fakeWorld(fakeSession({ getUpdate }));
  const handler = createMcpHandler(() => createMcpServer(ctx, '/etc/claudecluster.yaml', '0.1.0', true));
  const _meta = {
    'io.modelcontextprotocol/protocolVersion': protocolVersion,
    'io.modelcontextprotocol/clientInfo': { name: 'test', version: '1' },
    [CLIENT_CAPABILITIES_META_KEY]: capabilities,
  };
  const request = new Request('http://localhost/mcp', {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      'mcp-protocol-version': protocolVersion,
      'mcp-method': method,
      'mcp-name': name,
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params: { ...params, _meta } }),
  });
  const text = await (await handler.fetch(request)).text();
  await handler.close();
  return JSON.parse(/^data: (.*)$/m.exec(text)?.[1] ?? text);
}

it('reading an unknown update returns the MCP error for a missing resource', async () => {
  const read = (uri: string) => ask('resources/read', uri, { uri });
  expect((await read('claudecluster://updates/u-1')).result.contents).toHaveLength(1);
  for (const uri of ['claudecluster://updates/u-9', 'claudecluster://nothing']) {
    expect((await read(uri)).error).toMatchObject({ code: -32602, data: { uri } });
  }
});

it.each(['tasks/get', 'tasks/cancel', 'tasks/update'])(
  '%s requires a client that declares the tasks extension',
  async (method) => {
    const extensions = { [tasksExtension]: {} };
    const { error } = await ask(method, 'u-1', { taskId: 'u-1' });
    expect(error).toMatchObject({ code: -32021, data: { requiredCapabilities: { extensions } } });
    expect(await ask(method, 'u-1', { taskId: 'u-1' }, { extensions })).toHaveProperty('result');
  },
);
