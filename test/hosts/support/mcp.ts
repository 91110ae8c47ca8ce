/** Calls a tool of `claudecluster mcp` on a host. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Host } from './host.ts';

/** Returns the structured result. */
export async function callTool<Result>(host: Host, name: string, input: object = {}): Promise<Result> {
  const [file, ...args] = host.command(['claudecluster', 'mcp']);
  const server = spawn(file, args, { stdio: ['pipe', 'pipe', 'ignore'] });
  const send = (id: number, method: string, params: object) =>
    server.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id, method, params })}\n`);
  send(1, 'initialize', {
    protocolVersion: '2025-06-18',
    capabilities: {},
    clientInfo: { name: 'test', version: '1' },
  });
  send(2, 'tools/call', { name, arguments: input });
  for await (const line of createInterface(server.stdout)) {
    const { id, result } = JSON.parse(line);
    if (id !== 2) continue;
    server.stdin.end();
    return result.structuredContent;
  }
  throw new Error('MCP did not answer');
}
