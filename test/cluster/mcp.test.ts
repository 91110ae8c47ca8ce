/** Tests the MCP tools with the SDK's client, over stdio, against a real cluster. */
import { join } from 'node:path';
import { Client } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { UpdatePlan } from '../../src/cluster/update/request.ts';
import { type Build, makeBuild } from '../support/builds.ts';
import { dist } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const work = tempDir('mcp');
let cluster: DevCluster;
let second: Build;
let third: Build;
let client: Client;
let transport: StdioClientTransport;
let stderr = '';

beforeAll(async () => {
  second = await makeBuild({ to: join(work, 'second'), note: 'second, for agents' });
  third = await makeBuild({ to: join(work, 'third'), note: 'third, for agents' });
  cluster = await startDevCluster({ nodes: 3, heartbeatMs: 1000 });
  transport = new StdioClientTransport({
    command: process.execPath,
    args: [join(dist, 'index.js'), 'mcp'],
    env: { PATH: process.env.PATH ?? '', CLAUDECLUSTER_CONFIG: cluster.config },
    stderr: 'pipe',
  });
  transport.stderr?.on('data', (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  client = new Client({ name: 'test', version: '1' });
  await client.connect(transport);
}, 180_000);

afterAll(async () => {
  await client?.close();
  await cluster?.stop();
  removeDir(work);
}, 60_000);

const call = (name: string, input: Record<string, unknown> = {}) => client.callTool({ name, arguments: input });
const structured = <T>(result: { structuredContent?: unknown }): T => result.structuredContent as T;
const textOf = (result: { content?: unknown }): string =>
  (result.content as { text: string }[]).map(({ text }) => text).join('\n');

interface Waited {
  ended: boolean;
  waitsFor: string | null;
  atMostSecondsMore: number | null;
}

/** Returns the hash of the current plan for a build, and pushes the build if needed. */
async function planOf(build: Build): Promise<string> {
  const dry = await call('initiate_rolling_update', { dryRun: true, release: build.dir });
  return structured<{ plan: UpdatePlan }>(dry).plan.planHash;
}

describe('an MCP client', () => {
  it('finds the tools, and sees the cluster', async () => {
    expect((await client.listTools()).tools.map(({ name }) => name)).toContain('initiate_rolling_update');
    const result = await call('cluster_status');
    expect(structured(result)).toMatchObject({ cluster: { voters: 3, healthyVoters: 3, quorum: 2 }, update: null });
    expect(textOf(result)).toContain('3 of 3 voters healthy');
  });

  it('a dry run returns the plan and changes nothing', async () => {
    const result = await call('initiate_rolling_update', { dryRun: true, release: second.dir });
    expect(result.isError).toBeFalsy();
    const { plan } = structured<{ plan: UpdatePlan }>(result);
    expect(plan.target.buildHash).toBe(second.version.buildHash);
    expect(plan.refusals).toEqual([]);
    expect((await call('get_update')).isError).toBe(true);
  });

  it('runs the plan to its end, with progress per step per node', { timeout: 240_000 }, async () => {
    const dry = await call('initiate_rolling_update', { dryRun: true, release: second.version.buildHash });
    const { plan } = structured<{ plan: UpdatePlan }>(dry);
    const messages: string[] = [];
    const numbers: number[] = [];
    const result = await client.callTool(
      { name: 'initiate_rolling_update', arguments: { release: second.version.buildHash, plan: plan.planHash } },
      {
        onprogress: ({ progress, message }) => {
          numbers.push(progress);
          messages.push(message ?? '');
        },
        resetTimeoutOnProgress: true,
      },
    );
    expect(result.isError).toBeFalsy();
    expect(structured(result)).toMatchObject({ outcome: 'committed', running: false, updateId: expect.any(String) });
    for (const nodeId of ['n1', 'n2', 'n3']) {
      expect(messages.filter((message) => message.includes(nodeId)).length).toBeGreaterThan(2);
    }
    expect(numbers).toEqual(numbers.toSorted((one, other) => one - other));
    expect((await cluster.status()).release).toBe(second.version.buildHash);
  });

  it('a refusal names the next step and changes nothing', async () => {
    const again = await call('initiate_rolling_update', { release: second.version.buildHash });
    expect(again.isError).toBe(true);
    expect(structured(again)).toMatchObject({
      outcome: 'refused',
      plan: { refusals: [{ code: 'already-at-target' }] },
    });
    const nothing = await call('initiate_rolling_update', { release: '/no/such/directory' });
    expect(nothing.isError).toBe(true);
    expect(textOf(nothing)).toContain('next:');
    expect((await call('pause_update')).isError).toBe(true);
  });

  it('starts nothing without a plan hash, and gets the call that runs the plan', async () => {
    const result = await call('initiate_rolling_update', { release: third.dir });
    expect(result.isError).toBeFalsy();
    expect(structured(result)).toMatchObject({ dryRun: true, running: false, updateId: null, outcome: null });
    const { plan, next } = structured<{ plan: UpdatePlan; next: string }>(result);
    expect(next).toBe(`initiate_rolling_update {"release":"${third.version.buildHash}","plan":"${plan.planHash}"}`);
    expect((await cluster.status()).update).toBeNull();
    expect(structured<UpdateRecord>(await call('get_update'))).toMatchObject({
      target: { buildHash: second.version.buildHash },
    });
  });

  longer('a cancelled call stops watching, and the update continues', { timeout: 240_000 }, async () => {
    const cancel = new AbortController();
    const cancelled = client.callTool(
      { name: 'initiate_rolling_update', arguments: { release: third.dir, plan: await planOf(third) } },
      {
        signal: cancel.signal,
        onprogress: ({ message }) => message?.includes('started. It continues') && cancel.abort(),
      },
    );
    await expect(cancelled).rejects.toThrow();
    await waitFor('the server to log it', () => /stopped watching, but update \S+ continues/.test(stderr), {
      timeoutMs: 10_000,
    });
    const running = structured<UpdateRecord>(await call('get_update'));
    expect(running).toMatchObject({ outcome: null, target: { buildHash: third.version.buildHash } });

    // A second update is refused with the id of the running one.
    const other = await call('initiate_rolling_update', { release: third.version.buildHash });
    expect(other.isError).toBe(true);
    expect(textOf(other)).toContain(running.id);

    const ended = await waitFor(
      'the update to end',
      async () => {
        const record = structured<UpdateRecord>(await call('get_update', { updateId: running.id }));
        return record?.outcome && record;
      },
      { timeoutMs: 180_000, everyMs: 1000 },
    );
    expect(ended.outcome).toBe('committed');
  });

  longer('a client that gives up on a long call follows the update with short ones', { timeout: 240_000 }, async () => {
    // Choose the build that the cluster does not run.
    const build = (await cluster.status()).release === second.version.buildHash ? third : second;
    const plan = await planOf(build);
    let first = '';
    const patience = new AbortController();
    const long = client.callTool(
      { name: 'initiate_rolling_update', arguments: { release: build.version.buildHash, plan } },
      {
        signal: patience.signal,
        onprogress: ({ message }) => {
          first ||= message ?? '';
          patience.abort('timed out');
        },
      },
    );
    await expect(long).rejects.toThrow(/timed out/i);
    const [, input = ''] = /wait_update (\{[^}]*\})/.exec(first) ?? [];
    const { updateId } = JSON.parse(input) as { updateId: string };
    const waits: Waited[] = [];
    do {
      const result = await client.callTool(
        { name: 'wait_update', arguments: { updateId, atMostSeconds: 1 } },
        { timeout: 8000 },
      );
      expect(result.isError).toBeFalsy();
      waits.push(structured<Waited>(result));
    } while (waits.at(-1)?.ended === false && waits.length < 240);
    expect(waits[0]).toMatchObject({ updateId, ended: false, state: 'running', outcome: null });
    expect(waits.some(({ waitsFor, atMostSecondsMore }) => waitsFor !== null && atMostSecondsMore !== null)).toBe(true);
    expect(waits.at(-1)).toMatchObject({ updateId, ended: true, state: 'done', outcome: 'committed' });
    expect((await cluster.status()).release).toBe(build.version.buildHash);
  });

  longer('updates to the local build in one call after `mcp --release DIR --yes`', { timeout: 240_000 }, async () => {
    const { dir, version } = await makeBuild({ to: join(work, 'local'), note: 'local' });
    const args = [join(dist, 'index.js'), 'mcp', '--config', cluster.config, '--release', dir, '--yes'];
    const agent = new Client({ name: 'agent', version: '1' });
    await agent.connect(new StdioClientTransport({ command: process.execPath, args }));
    const messages: unknown[] = [];
    const update = (input: Record<string, unknown>) =>
      agent.callTool(
        { name: 'initiate_rolling_update', arguments: input },
        { onprogress: ({ message }) => void messages.push(message), resetTimeoutOnProgress: true },
      );
    try {
      for (const input of [{ dryRun: true }, { release: dir }])
        expect(structured(await update(input))).toMatchObject({ updateId: null, plan: { refusals: [] } });
      expect(structured(await update({}))).toMatchObject({ outcome: 'committed' });
      expect(messages.join('\n').match(/n\d: stable, committed/g)).toHaveLength(3);
      expect((await cluster.status()).release).toBe(version.buildHash);
      expect(textOf(await update({}))).toContain('already-at-target');
    } finally {
      await agent.close();
    }
  });

  it('the server exits when its client disconnects', async () => {
    const other = new StdioClientTransport({
      command: process.execPath,
      args: [join(dist, 'index.js'), 'mcp'],
      env: { PATH: process.env.PATH ?? '', CLAUDECLUSTER_CONFIG: '/nonexistent' },
    });
    const guest = new Client({ name: 'guest', version: '1' });
    await guest.connect(other);
    // An invalid configuration fails the call but not the server, so that the client sees the error.
    const result = await guest.callTool({ name: 'cluster_status', arguments: {} });
    expect(result.isError).toBe(true);
    const { pid } = other;
    await guest.close();
    await waitFor('the server to be gone', () => !alive(pid), { timeoutMs: 5000 });
  });
});

function alive(pid: number | null): boolean {
  try {
    return pid !== null && process.kill(pid, 0);
  } catch {
    return false;
  }
}
