/** Notifications about an update arrive even if the receiver fails, hangs and redirects, and the leader dies. */

import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { Webhook } from 'standardwebhooks';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { makeBuild } from '../support/builds.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { daemonOf, killHard } from '../support/processes.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

interface Received {
  id: string;
  type: string;
  data: { text: string; outcome?: string };
}

const work = tempDir('notices');
let cluster: DevCluster;
let server: Server;
let url: string;
let secret = '';
/** The accepted notifications, in order. */
const received: Received[] = [];
/** Faulty responses for the next requests. */
const trouble: ((response: ServerResponse) => void)[] = [];
/** The methods of the requests to the ping's URL. */
const pings: unknown[] = [];

beforeAll(async () => {
  server = createServer((request, response) => {
    if (request.url?.endsWith('/s3cret')) return void response.end(String(pings.push(request.method)));
    let body = '';
    request.on('data', (chunk) => {
      body += chunk;
    });
    request.on('end', () => {
      const next = trouble.shift();
      if (next !== undefined) return next(response);
      received.push(new Webhook(secret).verify(body, request.headers as Record<string, string>) as Received);
      response.end();
    });
  });
  await new Promise<void>((done) => void server.listen(0, '127.0.0.1', done));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`;
  cluster = await startDevCluster({ nodes: 3, heartbeatMs: 1000 });
}, 180_000);

afterAll(async () => {
  server?.close();
  server?.closeAllConnections();
  await cluster?.stop();
  removeDir(work);
}, 60_000);

const notify = (...words: string[]) => cluster.cli(['notify', ...words]);
const typesOf = (): string[] => received.map(({ type }) => type.replace('claudecluster.', ''));

describe('notifications', () => {
  it('reach the configured URL with a valid signature', async () => {
    const added = await notify('add', 'chat', url, '--only', 'update', 'test');
    expect(added.code, added.stderr).toBe(0);
    secret = added.stdout.trim();
    expect(secret).toMatch(/^whsec_/);
    const tested = await notify('test', 'chat');
    expect([tested.code, typesOf()], tested.stderr).toEqual([0, ['test']]);
    trouble.push((response) => void response.writeHead(500).end());
    const failed = await notify('test', 'chat');
    expect([failed.code, failed.stderr]).toEqual([1, expect.stringContaining('HTTP 500')]);
    const listed = await notify('list', '--json');
    expect(listed.stdout).not.toContain(secret);
    expect(listed.json[0]).toEqual([expect.objectContaining({ name: 'chat', secrets: 1 })]);
  });

  it('of an update survive a leader crash and a failing receiver', { timeout: 300_000 }, async () => {
    received.length = 0;
    trouble.push(
      (response) => void response.writeHead(503).end(),
      (response) => void response.writeHead(302, { location: 'http://127.0.0.1:1/' }).end(),
      () => undefined, // never answered
    );
    const build = await makeBuild({ to: join(work, 'next'), note: 'for notices' });
    const running = cluster.cli(['update', build.dir, '--yes', '--json']);
    const leader = await waitFor(
      'the first node to be on trial',
      async () => {
        const { update, cluster: now } = await cluster.status();
        return update?.tasks.some(({ phase }) => phase === 'trial') && now.leader;
      },
      { timeoutMs: 120_000, everyMs: 100 },
    );
    const { base = '' } = cluster.nodes.find(({ nodeId }) => nodeId === leader) ?? {};
    const daemon = daemonOf(base);
    killHard(daemon?.pid);
    const { code, stdout, stderr } = await running;
    expect(code, stdout + stderr + cluster.logs(20)).toBe(0);
    await waitFor('the update.ended notification', () => typesOf().includes('update.ended'), { timeoutMs: 120_000 });
    const once = received.filter(({ id }, at) => received.findIndex((other) => other.id === id) === at);
    expect(once.map(({ type }) => type.replace('claudecluster.', ''))).toEqual(['update.started', 'update.ended']);
    expect(once.at(-1)?.data.outcome).toBe('committed');
  });

  it('stop when the receiver is removed', async () => {
    expect((await notify('remove', 'chat')).code).toBe(0);
    const gone = await notify('test', 'chat');
    expect([gone.code === 0, gone.stderr]).toEqual([false, expect.stringContaining('receiver chat not found')]);
  });

  it("are not sent to a ping, whose last request every voter lists from the leader's memory", async () => {
    expect((await notify('add', 'alive', `${url}/s3cret`, '--ping')).code).toBe(0);
    await waitFor('the first ping', () => pings.length > 0, { timeoutMs: 30_000 });
    const { cluster: now, notified } = await cluster.status();
    expect(notified).toMatchObject({ nobody: true, pings: 1 });
    const { address } = (await cluster.status()).nodes.find(({ nodeId }) => nodeId !== now.leader) ?? {};
    const config = join(cluster.dir, 'follower.yaml');
    writeFileSync(config, stringify({ ...parse(readFileSync(cluster.config, 'utf8')), addresses: [address] }));
    const listed = await cluster.cli(['notify', 'list', '--json'], { config });
    expect(listed.json[0]).toMatchObject([{ ping: true, heardAt: expect.stringContaining('T') }]);
    expect((await cluster.cli(['notify', 'test', 'alive'], { config })).stdout).toContain('ping delivered');
    expect(pings).toEqual(['GET', 'GET']);
    const audit = (await cluster.cli(['audit', 'tail'])).stdout;
    expect(audit).toContain('add-ping alive');
    expect(listed.stdout + audit + cluster.logs(1_000)).not.toContain('s3cret');
  });
});
