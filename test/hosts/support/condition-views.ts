/** Compares all views of a condition, on a host with the services `shop` and `cart`. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { expect } from 'vitest';
import type { Condition } from '../../../src/ports/conditions.ts';
import type { Host } from './host.ts';

export const viewDefaults = 'metrics: { listen: "127.0.0.1:7424" }\nhttp: { anonymous: true }\n';

async function askMcp(host: Host): Promise<Condition[]> {
  const [file, ...args] = host.command(['claudecluster', 'mcp']);
  const server = spawn(file, args, { stdio: ['pipe', 'pipe', 'ignore'] });
  const send = (id: number, method: string, params: object) =>
    server.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', id, method, params })}\n`);
  send(1, 'initialize', {
    protocolVersion: '2025-06-18',
    capabilities: {},
    clientInfo: { name: 'test', version: '1' },
  });
  send(2, 'tools/call', { name: 'cluster_status', arguments: {} });
  for await (const line of createInterface(server.stdout)) {
    const { id, result } = JSON.parse(line);
    if (id !== 2) continue;
    server.stdin.end();
    return result.structuredContent.conditions;
  }
  throw new Error('MCP did not answer');
}

export async function expectInEveryView(host: Host, code: string, isShown: boolean): Promise<void> {
  const pages = ['cluster', 'services/shop', 'services/cart'].map((path) => `http://127.0.0.1:7425/${path}`);
  const checked = await host.run(['claudecluster', 'status', '--check', '--json']);
  const views = {
    json: checked.stdout,
    status: await host.ok(['claudecluster', 'status']),
    ...(code.startsWith('service.') && { services: await host.ok(['claudecluster', 'services']) }),
    // The history below has the past notifications.
    page: (await host.ok(['curl', '-fsS', ...pages])).match(/<p class="notice.*?<\/p>/gs)?.join() ?? '',
    mcp: JSON.stringify(await askMcp(host)),
    metrics: await host.ok(['sh', '-ec', 'curl -fsS http://127.0.0.1:7424/metrics | grep claudecluster_condition']),
  };
  for (const [name, text] of Object.entries(views)) expect(text.includes(code), `${name}: ${text}`).toBe(isShown);
  if (isShown) expect(checked.code).toBe(5);
}
