/** Compares all views of a condition, on a host with the services `shop` and `cart`. */
import { expect } from 'vitest';
import type { Condition } from '../../../src/ports/conditions.ts';
import type { Host } from './host.ts';
import { callTool } from './mcp.ts';

export const viewDefaults = 'metrics: { listen: "127.0.0.1:7424" }\nhttp: { anonymous: true }\n';

export async function expectInEveryView(host: Host, code: string, isShown: boolean): Promise<void> {
  const pages = ['cluster', 'services/shop', 'services/cart'].map((path) => `http://127.0.0.1:7425/${path}`);
  const checked = await host.run(['claudecluster', 'status', '--check', '--json']);
  const views = {
    json: checked.stdout,
    status: await host.ok(['claudecluster', 'status']),
    ...(code.startsWith('service.') && { services: await host.ok(['claudecluster', 'services']) }),
    // The history below has the past notifications.
    page: (await host.ok(['curl', '-fsS', ...pages])).match(/<p class="notice.*?<\/p>/gs)?.join() ?? '',
    mcp: JSON.stringify((await callTool<{ conditions: Condition[] }>(host, 'cluster_status')).conditions),
    metrics: await host.ok(['sh', '-ec', 'curl -fsS http://127.0.0.1:7424/metrics | grep claudecluster_condition']),
  };
  for (const [name, text] of Object.entries(views)) expect(text.includes(code), `${name}: ${text}`).toBe(isShown);
  if (isShown) expect(checked.code).toBe(5);
}
