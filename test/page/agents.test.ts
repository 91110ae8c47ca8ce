/** Tests MCP over HTTP: client certificates, the loss of a leader, and the protocol's conformance suite. */
import { type ChildProcess, execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Client } from '@modelcontextprotocol/client';
import type { JsonRpcResponse } from '@modelcontextprotocol/ext-tasks/client';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { inspectorFile } from '../../scripts/lib/setup.js';
import type { UpdatePlan } from '../../src/cluster/update/request.ts';
import { makeBuild } from '../support/builds.ts';
import { repoRoot, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { daemonOf, killHard } from '../support/processes.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

interface Certificate {
  ca: string;
  cert: string;
  key: string;
}

const work = tempDir('agents');
let cluster: DevCluster;
let server: ChildProcess;
/** The server's TLS address. */
let url: URL;
/** Presents the agent's certificate on behalf of clients that cannot present one. */
let proxy: Server;
let plain: string;

/** A configuration file for `--config`, and its content. */
async function certified(name: string): Promise<{ file: string; tls: Certificate }> {
  const { stdout, stderr } = await cluster.cli(['operator', 'create', name, '--role', 'deployer']);
  const file = join(work, `${name}.yaml`);
  writeFileSync(file, stdout);
  expect(stderr).toBe('');
  return { file, tls: (parse(stdout) as { tls: Certificate }).tls };
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3, heartbeatMs: 1000 });
  const { file, tls } = await certified('agent');
  server = spawnCli(['mcp', '--listen', '127.0.0.1:0', '--json', '--config', file]);
  const [line] = (await once(server.stdout as NodeJS.ReadableStream, 'data')) as [Buffer];
  url = new URL((JSON.parse(line.toString()) as { url: string }).url);
  proxy = createServer((request, response) => {
    const options = { ...tls, method: request.method, headers: request.headers, servername: 'localhost' };
    const onwards = httpsRequest(new URL(request.url ?? '/', url), options, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
    });
    response.on('close', () => onwards.destroy());
    onwards.on('error', () => response.destroy());
    request.pipe(onwards);
  });
  await new Promise<void>((done) => void proxy.listen(0, '127.0.0.1', done));
  plain = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/mcp`;
}, 180_000);

afterAll(async () => {
  proxy?.close();
  proxy?.closeAllConnections();
  server?.kill('SIGINT');
  await cluster?.stop();
  removeDir(work);
}, 60_000);

/** Returns the HTTP status, or null if the connection was refused. */
const knock = (tls: Partial<Certificate>): Promise<number | null> =>
  new Promise((done) => {
    const call = httpsRequest(url, { ca: readFileSync(join(cluster.dir, 'ca/ca.pem')), ...tls, method: 'POST' });
    call.on('response', (answer) => done(answer.resume().statusCode ?? null));
    call.on('error', () => done(null));
    call.end('{}');
  });

const protocolVersion = '2026-07-28';

/** Sends a raw request, because the SDK's client rejects tasks. */
async function post(method: string, params: { name?: string; taskId?: string }): Promise<JsonRpcResponse> {
  const name = params.name ?? params.taskId;
  const answer = await fetch(plain, {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      'mcp-protocol-version': protocolVersion,
      'mcp-method': method,
      ...(name === undefined ? {} : { 'mcp-name': name }),
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
  });
  const text = await answer.text();
  const last = text.split('\n').findLast((line) => line.startsWith('data: '));
  return JSON.parse(last?.slice(6) ?? text) as JsonRpcResponse;
}

describe('MCP over HTTP', () => {
  it('accepts only certificates with the same name as its own', async () => {
    const other = await certified('somebody-else');
    const again = await certified('agent');
    expect([await knock({}), await knock(other.tls), (await knock(again.tls)) !== 403]).toEqual([null, 403, true]);
  });

  it('completes an update despite the loss of the leader, and serves the result as a resource', async () => {
    const { StreamableHTTPClientTransport } = await import('@modelcontextprotocol/client');
    const client = new Client({ name: 'test', version: '1' });
    await client.connect(new StreamableHTTPClientTransport(new URL(plain)));
    const { dir } = await makeBuild({ to: join(work, 'next'), note: 'for agents' });
    const name = 'initiate_rolling_update';
    const dry = await client.callTool({ name, arguments: { release: dir, dryRun: true } });
    const { plan } = dry.structuredContent as { plan: UpdatePlan };
    const output: string[] = [];
    const running = client.callTool(
      { name, arguments: { release: plan.target.buildHash, plan: plan.planHash } },
      { onprogress: ({ message }) => void output.push(message ?? ''), resetTimeoutOnProgress: true, timeout: 60_000 },
    );
    await waitFor('a trial', () => output.some((line) => line.includes('on trial')), { timeoutMs: 120_000 });
    const { leader } = (await cluster.status()).cluster;
    const { base = '?' } = cluster.nodes.find(({ nodeId }) => nodeId === leader) ?? {};
    killHard(daemonOf(base)?.pid);
    expect((await running).structuredContent).toMatchObject({ outcome: 'committed', running: false });
    const { resources } = await client.listResources();
    expect(resources.map(({ uri }) => uri)).toContain('claudecluster://cluster');
    const last = resources.find(({ uri }) => uri.startsWith('claudecluster://updates/'));
    const read = await client.readResource({ uri: last?.uri ?? '' });
    expect(JSON.parse((read.contents[0] as { text: string }).text)).toMatchObject({ outcome: 'committed' });
    const { messages } = await client.getPrompt({ name: 'what-went-wrong' });
    expect(JSON.stringify(messages)).toContain('get_update');
    await client.close();
  }, 300_000);

  it('returns a task to a client that supports tasks, and the result later', async () => {
    const { StreamableHTTPClientTransport } = await import('@modelcontextprotocol/client');
    const { createTaskSessionFromClient, resultFromTaskOutcome } = await import(
      '@modelcontextprotocol/ext-tasks/client'
    );
    const clientInfo = { name: 'test', version: '1' };
    const client = new Client(clientInfo, { versionNegotiation: { mode: 'auto' } });
    await client.connect(new StreamableHTTPClientTransport(new URL(plain)));
    const asked: string[] = [];
    const session = createTaskSessionFromClient(client, {
      endpointId: 'cluster',
      rawDispatch: (request) => {
        const { method, params } = request as { method: string; params: { name?: string } };
        asked.push(method);
        return post(method, params);
      },
      v2RequestFraming: { protocolVersion, clientInfo, clientCapabilities: {} },
    });
    const { dir } = await makeBuild({ to: join(work, 'task'), note: 'as a task' });
    const name = 'initiate_rolling_update';
    const call = async (input: Record<string, string | boolean>) => {
      const { outcome } = await (await session.callTool(name, input)).settle();
      return (resultFromTaskOutcome(outcome) as { structuredContent: object }).structuredContent;
    };
    const { plan } = (await call({ release: dir, dryRun: true })) as { plan: UpdatePlan };
    expect(asked).toEqual(['tools/call']);
    const ended = await call({ release: plan.target.buildHash, plan: plan.planHash });
    expect(ended).toMatchObject({ outcome: 'committed', running: false });
    expect(asked.filter((method) => method === 'tasks/get').length).toBeGreaterThan(2);
    await session.close();
    await client.close();
  }, 300_000);

  it("passes the conformance suite, except for tests that need the suite's own tools", async () => {
    const main = join(repoRoot, 'node_modules/@modelcontextprotocol/conformance/dist/index.js');
    const failures = fileURLToPath(new URL('conformance.yaml', import.meta.url));
    const argv = [main, 'server', '--url', plain, '--expected-failures', failures];
    const { code, output } = await new Promise<{ code: number; output: string }>((done) => {
      execFile(process.execPath, argv, { cwd: work, timeout: 120_000 }, (error, stdout, stderr) =>
        done({ code: error === null ? 0 : 1, output: stdout + stderr }),
      );
    });
    expect(code, output.slice(-6_000)).toBe(0);
  }, 150_000);

  it("passes the inspector's strict schema check over stdio", async () => {
    const { file } = await certified('inspected');
    const server = [process.execPath, join(repoRoot, 'dist/index.js'), 'mcp', '-e', `CLAUDECLUSTER_CONFIG=${file}`];
    const inspect = async (...argv: string[]) => {
      const { stdout } = await promisify(execFile)(process.execPath, [inspectorFile, '--cli', ...server, ...argv], {
        cwd: work,
      });
      return JSON.parse(stdout);
    };
    // --strict: exit code 6 when a schema is one that clients refuse.
    const { tools } = await inspect('--method', 'tools/list', '--strict');
    expect(tools.map((tool: { name: string }) => tool.name)).toContain('initiate_rolling_update');
    const status = await inspect('--method', 'tools/call', '--tool-name', 'cluster_status');
    expect(status.structuredContent.cluster).toMatchObject({ voters: 3, healthyVoters: 3 });
    const { contents } = await inspect('--method', 'resources/read', '--uri', 'claudecluster://cluster');
    expect(JSON.parse(contents[0].text)).toMatchObject({ cluster: { quorum: 2 } });
  }, 60_000);
});
