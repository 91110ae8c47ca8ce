/** No visitor gets the secrets of a release, or the files of a site that git ignores. */
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ask } from '../../scripts/lib/web-client.ts';
import { type Client, clientOf } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain, proxyPort } from '../support/domains.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { longer } from '../support/longer.ts';
import { freePorts } from '../support/ports.ts';
import { writeProject } from '../support/project.ts';
import { tempDir } from '../support/temp.ts';

type Files = Record<string, string>;

const root = tempDir('served-secrets');
const secret = 'swordfish-0123';
const variables = `TOKEN=${secret}\n`;
const key = String(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));

let cluster: DevCluster;
let client: Client;
/** The visitors come before the first certificate. */
const agent = new Agent({ rejectUnauthorized: false, host: '127.0.0.1' });
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000 });
  client = clientOf(cluster);
}, 300_000);
afterAll(() => cluster?.stop());

const visit = (name: string, page: string): Promise<string | null> =>
  ask(`https://${name}.localhost:${proxyPort(cluster.nodes[0]?.base ?? '')}${page}`, agent);

function project(name: string, manifest: object, files: Files = {}): string {
  const fields = { name, domain: `${name}.localhost`, soak: '500ms', stop: '1s', ...manifest };
  return writeProject(root, { 'claudecluster.yaml': JSON.stringify(fields), ...files });
}

/** BusyBox serves /srv/www, and has no WORKDIR that would give it away. */
function image(name: string, manifest: object, files: Files): string {
  const dir = project(name, { image: { archive: 'image.tar' }, ...manifest });
  const config = { Cmd: ['sh', '-c', 'exec httpd -f -p 127.0.0.1:$PORT -h /srv/www'] };
  writeImage(join(dir, 'image.tar'), busyboxImage({ 'srv/www/index.html': 'home', ...files }, config));
  return dir;
}

/** Serves `public`, and its own page for every other path. */
const server = `const { existsSync, readFileSync } = require('node:fs');
require('node:http').createServer(({ url }, response) => {
  const file = 'public' + url;
  response.end(url !== '/' && existsSync(file) ? readFileSync(file) : 'home');
}).listen(process.env.PORT, '127.0.0.1');`;
const directory = (name: string, manifest: object, files: Files): string =>
  project(name, { run: 'node server.cjs', ...manifest }, { 'server.cjs': server, ...files });

async function deploy(dir: string, code: number, ...flags: string[]): Promise<string> {
  const { stdout, stderr } = await client.run(['deploy', dir, '--yes', ...flags], code);
  expect(stdout + stderr).not.toContain(secret);
  return (stdout + stderr).replace(/\s+/g, ' ');
}

/** Returns the output of a deployment that fails, while visitors ask for the page all the time. */
async function failWithVisitors(name: string, page: string, dir: string): Promise<string> {
  let isDeploying = true;
  const answers = new Set<string | null>();
  const keepVisiting = async (): Promise<void> => {
    for (; isDeploying; await pause(20)) answers.add(await visit(name, page));
  };
  const deployed = deploy(dir, 4).finally(() => {
    isDeploying = false;
  });
  await Promise.all([deployed, keepVisiting()]);
  expect([...answers].filter((answer) => answer !== null && answer !== 'home')).toEqual([]);
  return deployed;
}

it('an image that serves its .env gets no visitor, first or side by side, and one that only has it deploys', async () => {
  const leaking = (more: Files): string => image('shop', { smoke: false }, { 'srv/www/.env': variables, ...more });
  const said = /GET \/\.env got \/srv\/www\/\.env.* is blocked.*`\*\*\/\.env` to \.dockerignore/;
  expect(await failWithVisitors('shop', '/.env', leaking({}))).toMatch(said);
  await deploy(image('shop', {}, { 'srv/.env': variables, 'srv/.git/HEAD': 'ref: main' }), 0);
  expect(await failWithVisitors('shop', '/.env', leaking({ 'srv/www/new': 'new' }))).toMatch(said);
  await hostsOfDomain(cluster, 'shop.localhost');
  for (const command of ['services show shop --json', 'logs shop'])
    expect((await client.run(command.split(' '))).stdout).not.toContain(secret);
}, 300_000);

it('a site leaves out what git ignores, and is refused while its running release serves that', async () => {
  const dir = project('site', { static: '.' }, { 'index.html': 'home', 'a.csv': 'a', 'b.csv': 'b' });
  execFileSync('git', ['init', '-q'], { cwd: dir });
  await deploy(dir, 0);
  writeFileSync(join(dir, '.gitignore'), '*.csv');
  writeFileSync(join(dir, 'new.csv'), 'new');
  expect(await deploy(dir, 3)).toMatch(/the running release serves a\.csv and b\.csv.*`\/a\.csv`.*`!\/b\.csv`/);
  writeFileSync(join(dir, '.claudeclusterignore'), '/a.csv\n!/b.csv');
  await deploy(dir, 0);
  await hostsOfDomain(cluster, 'site.localhost');
  expect(await Promise.all(['/a.csv', '/b.csv', '/new.csv'].map((page) => visit('site', page)))).toEqual([
    null,
    'b',
    null,
  ]);
}, 300_000);

longer.each<[string, string, (port: number) => object]>([
  ['`overlap: false`', 'blog', () => ({ overlap: false })],
  ['a fixed `port`', 'wiki', (port) => ({ port })],
  ['`access`', 'admin', () => ({ access: { allow: ['127.0.0.1'] } })],
])('a directory with %s gets no visitor if it serves a key', { timeout: 300_000 }, async (_, name, fieldsFor) => {
  const [port = 0] = await freePorts(1);
  await deploy(directory(name, fieldsFor(port), { 'tls.pem': key, '.env.production': variables }), 0);
  const leaking = directory(name, fieldsFor(port), { 'public/tls.pem': key });
  expect(await failWithVisitors(name, '/tls.pem', leaking)).toMatch(/got public\/tls\.pem, which has a private key/);
  await hostsOfDomain(cluster, `${name}.localhost`);
});

longer('a service without a domain is rolled back, also with --ignore-errors', { timeout: 300_000 }, async () => {
  const [port = 0] = await freePorts(1);
  const fields = { domain: undefined, port };
  await deploy(image('files', fields, { 'srv/.git/config': '[core]' }), 0);
  const leaking = image('files', fields, { 'srv/www/.git/config': '[core]' });
  expect(await deploy(leaking, 4, '--ignore-errors')).toMatch(/GET \/\.git\/config got.*`\*\*\/\.git`/);
  expect(await ask(`http://127.0.0.1:${port}/.git/config`)).toBe(null);
});

longer(
  "a build's secret may be in the server's files, but not in those for browsers",
  { timeout: 300_000 },
  async () => {
    expect((await cluster.cli(['secrets', 'set', 'app', 'TOKEN', '--yes'], { stdin: secret })).code).toBe(0);
    const writing = (file: string): string =>
      directory(
        'app',
        {
          run: `${process.execPath} server.cjs`,
          build: `mkdir public; printenv TOKEN > ${file}`,
          buildSecrets: ['TOKEN'],
        },
        {},
      );
    await deploy(writing('settings.js'), 0);
    expect(await failWithVisitors('app', '/app.js', writing('public/app.js'))).toContain(
      "has the build's secret TOKEN",
    );
  },
);
