/** Releases that serve their secrets on an installed host, where the daemon, the guard and the build have different users. */
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { busyboxImage, writeImage } from '../support/images.ts';
import { useHosts } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';

const { at, fleet } = useHosts(1, { also: networkPackages, privateNetworks: true });
const secret = 'swordfish-0123';

function write(name: string, manifest: object, files: Record<string, string> = {}): string {
  const dir = join(at(0).root, 'root', name);
  const fields = { name, domain: `${name}.localhost`, soak: '1s', stop: '1s', ...manifest };
  mkdirSync(dir, { recursive: true });
  for (const [path, text] of Object.entries({ 'claudecluster.yaml': JSON.stringify(fields), ...files }))
    writeFileSync(join(dir, path), text);
  return dir;
}

async function deploy(name: string, code: number): Promise<string> {
  const ran = await at(0).run(['claudecluster', 'deploy', `/root/${name}`, '--yes'], { timeoutMs: 150_000 });
  const text = (ran.stdout + ran.stderr).replace(/\s+/g, ' ');
  expect(ran.code, text).toBe(code);
  return text;
}

function writeShop(name: string, manifest: object, path: string): void {
  const config = { Cmd: ['sh', '-c', 'exec httpd -f -p $PORT -h /srv/www'] };
  const image = busyboxImage({ 'srv/www/index.html': 'home', [path]: `TOKEN=${secret}` }, config);
  writeImage(join(write(name, { image: { archive: 'image.tar' }, ...manifest }), 'image.tar'), image);
}

it.each<[string, object]>([
  ['beside', { image: { archive: 'image.tar', port: 80 } }],
  ['in-place', { overlap: false }],
])('an image that serves its .env gets no visitor %s', { timeout: 300_000 }, async (name, manifest) => {
  writeShop(name, manifest, 'srv/.env');
  await deploy(name, 0);
  writeShop(name, manifest, 'srv/www/.env');
  const loop = `until [ -e /tmp/${name} ]; do curl -sk -m 30 https://${name}.localhost/.env; sleep 0.02; done`;
  const visited = at(0).run(['sh', '-c', loop], { timeoutMs: 200_000 });
  const text = await deploy(name, 4).finally(() => at(0).ok(['touch', `/tmp/${name}`]));
  expect(text).toMatch(/GET \/\.env got \/srv\/www\/\.env.*\.dockerignore/);
  const { stdout } = await visited;
  expect(stdout).toContain('404');
  expect(text + stdout + (await at(0).ok(['journalctl', '--no-pager', '-q']))).not.toContain(secret);
});

/** Requests /.env.production from another machine without a pause, until `stop` returns all different responses. */
function visitFromOutside(port: number): { stop(): Promise<string[]> } {
  const script = `
    const seen = new Set();
    process.stdin.on('end', () => { console.log(JSON.stringify([...seen])); process.exit(); }).resume();
    const request = () => fetch('http://10.77.0.1:${port}/.env.production', { signal: AbortSignal.timeout(20_000) })
      .then(async (response) => seen.add(response.status + ' ' + (await response.text())), () => {});
    setInterval(request, 20);`;
  const visitor = promisify(execFile)(fleet().nodeInLan, ['-e', script], { timeout: 280_000 });
  return {
    async stop() {
      visitor.child.stdin?.end();
      return JSON.parse((await visitor).stdout);
    },
  };
}

const fileServer = `require('http').createServer((request, response) => {
  require('fs').readFile('public' + request.url, (error, text) => response.writeHead(error ? 404 : 200, { connection: 'close' }).end(text));
}).listen(process.env.LISTEN_FDS ? { fd: 3 } : process.env.PORT);`;

it.each<[string, number, object]>([
  ['direct', 3001, {}],
  ['socket', 3002, { socket: true, health: '/up' }],
])(
  'a release that serves its key gets no visitor on its fixed port: %s',
  { timeout: 300_000 },
  async (name, port, fields) => {
    const manifest = { domain: undefined, run: 'node server.cjs', port, ...fields };
    const dir = write(name, manifest, { 'server.cjs': fileServer, '.env.production': `TOKEN=${secret}` });
    mkdirSync(join(dir, 'public'));
    write(name, manifest, { 'public/up': 'up' });
    await deploy(name, 0);
    const visitor = visitFromOutside(port);
    write(name, manifest, { 'public/.env.production': `TOKEN=${secret}` });
    expect(await deploy(name, 4)).toContain('it serves secrets');
    expect(await visitor.stop()).toEqual(['404 ']);
    expect(await at(0).ok(['nft', 'list', 'ruleset'])).not.toContain('drop');
  },
);

it("a site with a build's secret is refused", { timeout: 200_000 }, async () => {
  await at(0).ok(['claudecluster', 'secrets', 'set', 'built', 'TOKEN', '--yes'], { input: secret });
  write('built', { build: 'mkdir dist; printenv TOKEN > dist/index.html', buildSecrets: ['TOKEN'], static: 'dist' });
  expect(await deploy('built', 3)).toContain("dist/index.html, which has the build's secret TOKEN");
});

it('a site is refused while its running release serves an ignored file', { timeout: 200_000 }, async () => {
  write('site', { static: '.' }, { 'index.html': 'home', 'a.csv': 'a' });
  await deploy('site', 0);
  write('site', { static: '.' }, { '.gitignore': '*.csv', 'b.csv': 'b' });
  expect(await deploy('site', 3)).toContain('the running release serves a.csv');
});
