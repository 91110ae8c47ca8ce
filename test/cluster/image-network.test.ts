/** An image with `image.port` in `dev up`. Each test continues from the one before. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { ask } from '../../scripts/lib/web-client.ts';
import { type Client, clientOf } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain, proxyPort } from '../support/domains.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { freePorts } from '../support/ports.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
}, 300_000);
// It throws if a keeper or a pasta is left.
afterAll(() => cluster?.stop());

/** A web server on port 80 shows what an inner one on port 9000 has answered at its start. */
const stack = 'httpd -p 127.0.0.1:9000; wget -qO /tmp/index.html 127.0.0.1:9000; exec httpd -f -p $PORT -h /tmp';
const askPostgres = String.raw`printf '\0\0\0\10\4\322\26\57' | nc 127.0.0.1 $CLAUDECLUSTER_DATABASE_PORT | head -c1 | grep [SN]`;

async function deploy(name: string, version: string, fields: object = {}, code = 0): Promise<string> {
  const dir = tempDir(name);
  writeImage(
    join(dir, 'image.tar'),
    busyboxImage({ 'app/index.html': `${name} ${version}` }, { Cmd: ['sh', '-ec', stack] }),
  );
  const manifest = {
    name,
    image: { archive: 'image.tar', port: 80 },
    domain: `${name}.localhost`,
    soak: '1s',
    ...fields,
  };
  writeFileSync(join(dir, 'claudecluster.yaml'), stringify(manifest));
  const { stdout, stderr } = await client.run(['deploy', dir, '--yes', '--version', version], code);
  return (stdout + stderr).replace(/\s+/g, ' ');
}

async function pageOf(name: string): Promise<string | null> {
  const [host] = await hostsOfDomain(cluster, `${name}.localhost`);
  return host === undefined ? null : ask(host.url, host.agent);
}

it('two services and two releases use the same ports side by side', async () => {
  await deploy('blog', '1');
  await deploy('staging', '1');
  expect(await deploy('blog', '2', { health: { exec: ['wget', '-qO-', '127.0.0.1:9000'] } })).toContain(
    'started beside 1',
  );
  expect([await pageOf('blog'), await pageOf('staging')]).toEqual(['blog 2', 'staging 1']);
});

it('a command reaches `uses`, and the proxy under its own domain', async () => {
  await deploy('blog', '3', { uses: ['staging'], database: 'postgres' });
  const https = proxyPort(cluster.nodes[0]?.base ?? '');
  const script = `wget -Y off -qO- $STAGING_URL; printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc 127.0.0.1 ${https} >&2; ${askPostgres}`;
  expect((await client.run(['run', 'blog', '--', 'sh', '-ec', script])).stdout).toBe('staging 1S\n');
});

it('a rehearsal starts both releases, and its migration reaches the copy of the database', async () => {
  const fields = { database: 'postgres', rehearse: true, releaseCommand: ['sh', '-ec', askPostgres] };
  expect(await deploy('blog', '4', fields)).toMatch(/✓ 4 answers.*✓ 3 answers/);
});

it('a port of `publicPorts` leads from loopback to the image', async () => {
  const [port = 0] = await freePorts(1);
  await deploy('forge', '1', { publicPorts: [`${port}:9000`] });
  await expect.poll(async () => (await fetch(`http://127.0.0.1:${port}`)).text()).toBe('forge 1');
});

it('an image that listens elsewhere fails, and gets the line to write', async () => {
  const text = await deploy('staging', '2', { run: 'httpd -f -p 8080', ready: '5s' }, 4);
  expect(text).toMatch(/nothing listens on port 80; staging listens on 8080.*`port: 8080` under `image`/);
});

it('a program that ends is not taken for one that has forked', async () => {
  expect(await deploy('staging', '3', { run: ['true'] }, 4)).not.toContain('forked');
});
