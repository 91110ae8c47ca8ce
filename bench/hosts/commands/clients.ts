/** The three ways to use a cluster. All run on the server itself, and every method throws if its command fails. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import type { Host } from '../../../test/hosts/support/host.ts';

/** Each method returns the time that the user waits, in ms. */
export interface Clients {
  /** It includes the start of the program. */
  type(words: string[], input?: string): Promise<number>;
  /** The MCP server runs already. If the tool returns a plan, the call that runs the plan follows. */
  call(tool: string, input?: Record<string, unknown>): Promise<number>;
  /** Loads the HTML of a page of `claudecluster ui`, which runs already. */
  load(path: string): Promise<number>;
  close(): Promise<void>;
}

export async function openClients(host: Host): Promise<Clients> {
  const [agent, page] = await Promise.all([connectAgent(host), openPage(host)]);
  return {
    type: (words, input = '') => timeOf(() => host.ok(['claudecluster', ...words], { input })),
    call: (tool, input = {}) => timeOf(() => callTool(agent, tool, input)),
    load: page.load,
    async close() {
      page.close();
      await agent.close();
    },
  };
}

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}

async function connectAgent(host: Host): Promise<Client> {
  const [command, ...args] = host.command(['claudecluster', 'mcp']);
  const agent = new Client({ name: 'benchmark', version: '1' });
  await agent.connect(new StdioClientTransport({ command, args }));
  return agent;
}

async function callTool(agent: Client, name: string, input: Record<string, unknown>): Promise<void> {
  const { isError, content, structuredContent } = await agent.callTool({ name, arguments: input });
  if (isError) throw new Error(`${name} failed: ${JSON.stringify(content)}`);
  const { next } = structuredContent as { next?: string };
  if (next?.startsWith(`${name} `) && !input.dryRun) await callTool(agent, name, JSON.parse(next.slice(name.length)));
}

/** The page listens on the host's loopback, so curl runs there and reports its own time. */
async function openPage(host: Host): Promise<Pick<Clients, 'load'> & { close(): void }> {
  const [command, ...args] = host.command(['claudecluster', 'ui', '--json']);
  const ui = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const [link] = await once(createInterface(ui.stdout), 'line', { signal: AbortSignal.timeout(60_000) });
  const { origin, hash } = new URL(JSON.parse(link).url);
  const curl = ['curl', '-fsS', '--output', '/dev/null'];
  await host.ok([...curl, '--cookie-jar', '/root/cookies', '--data', `code=${hash.slice(1)}`, `${origin}/login`]);
  const timed = [...curl, '--cookie', '/root/cookies', '--write-out', '%{time_total}'];
  return {
    load: async (path) => 1_000 * Number(await host.ok([...timed, origin + path])),
    close: () => ui.kill(),
  };
}
