/** A script stands for docker here. test/cluster/image-dockerfile.test.ts runs a real builder. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { writeImage } from '../../../test/support/images.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { Context } from '../../client/context.ts';
import { fakeServiceDetail, fakeServices } from '../../client/testing/services.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import type { TargetNode } from '../../project/pack.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

let root: string;
const at = (path: string): string => join(root, path);
const manifest = (lines: string): void => writeFileSync(at('app/claudecluster.yaml'), `name: shop\n${lines}\n`);
const calls = (): string => (existsSync(at('calls')) ? readFileSync(at('calls'), 'utf8') : '');

/** `cases` are further branches of a shell's `case` over the arguments. */
function builder(name: string, cases = ''): void {
  const script = `#!/bin/sh
echo "${name} $*" >> ${at('calls')}
case "$*" in ${cases}
  'build --help') echo '  --load  Shorthand' ;;
  build*) echo 'step one' ;;
  save*) /bin/cp ${at('image.tar')} "$3" ;;
esac`;
  writeFileSync(at(`bin/${name}`), script, { mode: 0o755 });
}

beforeEach(() => {
  root = tempDir('deploy-image');
  for (const dir of ['app', 'bin', 'tmp']) mkdirSync(at(dir));
  writeFileSync(at('app/Dockerfile'), 'FROM scratch\n');
  const layers = [{ app: { content: 'program', mode: 0o755 } }];
  writeImage(at('image.tar'), { layers, config: { Cmd: ['/app'] }, architecture: 'arm64' }, 'docker');
  builder('docker');
});
afterEach(() => removeDir(root));

const node = (arch: string, outdatedFor9: 'package' | null = null): TargetNode =>
  ({ nodeId: `on-${arch}`, role: 'voter', platform: { arch }, outdatedFor9 }) as TargetNode;

async function cli(
  args: string[],
  nodes = [node('arm64')],
  change: Partial<Context> = {},
  checkLocalBuild = async () => {},
) {
  const upload = vi.fn(async () => ({ bytesTransferred: 1 }));
  const admitBuild = vi.fn(async () => ({ reuse: { release: 'b'.repeat(64), builtAt: '2027-01-01' } }));
  const session = fakeSession(
    { targets: async () => nodes },
    { upload, services: fakeServices({ admitBuild, checkLocalBuild }) },
  );
  const world = fakeWorld(session, { cwd: at('app'), ...change });
  Object.assign(world.ctx.env, { PATH: at('bin'), TMPDIR: at('tmp') });
  return { ...(await run(args, world)), upload, admitBuild };
}
const dryRun = ['deploy', '--dry-run'];

it("deploy builds a Dockerfile for the hosts' architecture, keeps its output off JSON, and removes the archive", async () => {
  manifest('image: {dockerfile: Dockerfile, target: web, args: {A: b c}}');
  const result = await cli([...dryRun, '--json', '--rebuild']);
  expect(result.json()).toMatchObject([{ service: 'shop', refusals: [] }]);
  expect(calls()).toContain(`--load --platform linux/arm64 --target web --build-arg A=b c --no-cache ${at('app')}\n`);
  expect(result.err()).toContain('| step one');
  expect(result.upload).toHaveBeenCalledOnce();
  expect(readdirSync(at('tmp'))).toEqual([]);
});

it("a builder that must be told gets the Dockerfile's own list of ignored files", async () => {
  manifest('image: {dockerfile: Dockerfile}');
  builder('docker', "'build --help') echo '  --ignorefile string' ;;");
  await cli(dryRun);
  expect(calls()).not.toContain('--ignorefile');
  writeFileSync(at('app/Dockerfile.dockerignore'), '.env\n');
  await cli(dryRun);
  expect(calls()).toContain(`--ignorefile ${at('app/Dockerfile.dockerignore')} `);
});

it('deploy passes over a docker without its daemon, and names the other sources without any builder', async () => {
  manifest('image: {dockerfile: Dockerfile}');
  builder('docker', '*) echo "Cannot connect to the Docker daemon" >&2; exit 1 ;;');
  const refused = await cli(dryRun);
  expect(refused.code).toBe(3);
  expect(refused.err()).toMatch(/docker: Cannot connect.*podman is not installed.*archive: shop.tar.*--image REF/s);
  builder('podman');
  expect((await cli(dryRun)).code).toBe(0);
  expect(calls()).toContain('podman save');
});

it('a Dockerfile is not built if the leader refuses it, but for a leader that lacks the call', async () => {
  manifest('image: {dockerfile: Dockerfile}\nrequires: [TOKEN]');
  const refused = await cli(dryRun, undefined, {}, () => Promise.reject(new ClusterError('refused', 'not set: TOKEN')));
  expect([refused.code, refused.err(), calls()]).toEqual([3, expect.stringContaining('TOKEN'), '']);
  const unknown = new ClusterError('refused', 'unknown method', {}, { code: status.UNIMPLEMENTED, details: '' });
  expect((await cli(dryRun, undefined, {}, () => Promise.reject(unknown))).upload).toHaveBeenCalledOnce();
});

it('a failed build of a Dockerfile reports its last output, and uploads nothing', async () => {
  manifest('image: {dockerfile: Dockerfile}');
  builder('docker', 'build*) echo "no such stage" >&2; exit 1 ;;');
  const result = await cli(['deploy', '--yes', '--json']);
  expect(result.json()).toMatchObject([{ build: { state: 'failed' }, error: { evidence: ['no such stage'] } }]);
  expect(result.upload).not.toHaveBeenCalled();
  expect(readdirSync(at('tmp'))).toEqual([]);
});

it.each([
  ['{dockerfile: Dockerfile}', [node('x64'), node('arm64')], 'x64 on on-x64; arm64 on on-arm64'],
  ['{dockerfile: Dockerfile, context: ..}', [], 'is outside the project'],
  ['{dockerfile: Dockerfile, context: link}', [], 'is outside the project'],
  ['{dockerfile: Dockerfile.prod}', [], 'does not exist'],
  ['{archive: shop.tar}', [], 'docker save -o shop.tar'],
])('image: %s is refused before any builder runs (case %#)', async (image, nodes, text) => {
  manifest(`image: ${image}`);
  symlinkSync(root, at('app/link'));
  const result = await cli(dryRun, nodes);
  expect(result.err()).toContain(text);
  expect([result.code, calls()]).toEqual([3, '']);
});

it.each(['dockerfile: Dockerfile', 'ref: registry.example.com/shop:1'])(
  'every setting of an image works with `%s`',
  async (source) => {
    manifest(
      `image: {${source}, port: 80, user: '7', readOnly: true, defaults: true}\ndomain: a.test\npublicPorts: [2222:22]`,
    );
    for (const args of [['services', 'check'], dryRun]) {
      const result = await cli(args);
      expect(result.code, result.err()).toBe(0);
    }
  },
);

it('services check accepts a context inside the repository, and never builds', async () => {
  manifest('image: {dockerfile: Dockerfile, context: ..}');
  mkdirSync(at('.git'));
  const result = await cli(['services', 'check']);
  expect(result.out()).toContain('does not build Dockerfile');
  expect([result.code, calls()]).toEqual([0, '']);
});

it('--rebuild, which a restore on another architecture advises, deploys an archive as it is', async () => {
  manifest(`image: {archive: ${at('image.tar')}}`);
  expect((await cli([...dryRun, '--rebuild'])).upload).toHaveBeenCalledOnce();
});

it('a project in an archive cannot name an image elsewhere on the machine', async () => {
  manifest(`image: {archive: ${at('image.tar')}}`);
  expect((await cli(dryRun)).upload).toHaveBeenCalledOnce();
  execFileSync('tar', ['-cf', 'app.tar', 'app'], { cwd: root });
  expect((await cli([...dryRun, at('app.tar')])).err()).toContain('is outside the project');
});

it.each([
  ['{ref: "a.example/shop:1", login: LOGIN}', 'a.example/shop:2', ['LOGIN']],
  ['{ref: "a.example/shop:1", login: LOGIN}', 'b.example/shop:2', []],
  ['{dockerfile: Missing}', 'a.example/shop:2', []],
])('with image: %s, a host fetches --image %s with the secrets %j', async (own, image, secrets) => {
  manifest(`image: ${own}`);
  const { admitBuild } = await cli([...dryRun, '--image', image]);
  expect(admitBuild.mock.calls).toMatchObject([[{ spec: { version: '2' }, recipe: { image, secrets } }]]);
});

it.each([
  ['image: shop', ''],
  ['image: shop', 'shop:'],
  ['run: sleep 1', 'shop:2'],
])('with %j, --image %j is a usage error', async (lines, image) => {
  manifest(lines);
  expect((await cli([...dryRun, '--image', image])).code).toBe(2);
});

it.each([
  ['', [], 'image: {dockerfile: Dockerfile, port: 5232}'],
  ['n', [], 'run: node server.js'],
  ['', ['--yes'], 'run: node server.js'],
])('without a manifest, the answer %j about the Dockerfile with %j saves %s', async (answer, flags, line) => {
  builder('docker', `'image inspect scratch') echo '[{"Config": {"ExposedPorts": {"5232/tcp": {}}}}]' ;;`);
  writeFileSync(at('app/Dockerfile'), 'FROM scratch\nCOPY . .\n');
  writeFileSync(at('app/server.js'), 'listen(process.env.PORT)');
  writeFileSync(at('app/package.json'), '{}');
  const ask = async (question: string): Promise<boolean> => question.startsWith('Save');
  const result = await cli(['deploy', ...flags], undefined, { canAsk: true, ask, askLine: async () => answer });
  expect(readFileSync(at('app/claudecluster.yaml'), 'utf8')).toContain(line);
  expect(result.out().includes("To deploy the project's Dockerfile")).toBe(flags.length > 0);
});

it.each([
  [[''], 'dockerfile: Dockerfile, port: 8001'],
  [['3', 'y', '2'], 'dockerfile: slim.Dockerfile, port: 8002'],
  [['slim.Dockerfile'], 'dockerfile: slim.Dockerfile, port: 8002'],
  [['n'], 'run: node server.js'],
])('among several Dockerfiles, the answers %j save %s', async (answers, line) => {
  builder('docker');
  writeFileSync(at('app/Dockerfile'), 'FROM scratch\nCOPY . .\nEXPOSE 8001');
  writeFileSync(at('app/slim.Dockerfile'), 'FROM scratch\nCOPY . .\nEXPOSE 8002');
  writeFileSync(at('app/tools.Dockerfile'), 'FROM scratch');
  writeFileSync(at('app/server.js'), 'listen(process.env.PORT)');
  writeFileSync(at('app/package.json'), '{}');
  const ask = async (question: string): Promise<boolean> => question.startsWith('Save');
  const typed = answers.values();
  const result = await cli(['deploy'], undefined, { canAsk: true, ask, askLine: async () => typed.next().value ?? '' });
  expect(readFileSync(at('app/claudecluster.yaml'), 'utf8')).toContain(line);
  expect(result.out() + result.err()).toMatch(
    /1\. Dockerfile \(port 8001\)\n +2\. slim.Dockerfile \(port 8002\)\n(?! +3)/,
  );
});

it('a new field is refused before any build while a host has the package of 0.9.0', async () => {
  manifest('image: {dockerfile: Dockerfile, port: 80}\ndomain: shop.test\npublicPorts: [25]');
  const result = await cli(dryRun, [node('arm64', 'package')]);
  expect(result.err()).toMatch(/not all nodes support `publicPorts`.*older than 0.10.0 on on-arm64/s);
  expect(calls()).toBe('');
});

it('--image keeps the ports of the manifest', async () => {
  manifest('image: {dockerfile: Dockerfile, port: 80, hostPorts: [25]}');
  const { admitBuild } = await cli([...dryRun, '--image', 'shop:2']);
  expect(JSON.stringify(admitBuild.mock.calls)).toContain('"network":{"port":80,"hostPorts":[25]}');
});

it.each<[string, Partial<ServiceDetail> | null, boolean]>([
  ['an unknown service', null, true],
  ['a service whose first deployment has failed', { release: null, image: { data: [], writable: [] } }, true],
  ['a service that has them', { image: { data: [], writable: [], defaults: [] } }, true],
  ['a service without them', { image: { data: [], writable: [] } }, false],
  [
    'restored data that awaits its release',
    { release: null, restore: { phase: 'restored', isRunning: false, awaitsResume: false, awaitsStartOn: 'n1' } },
    false,
  ],
])("deploy asks the cluster whether %s gets the image's defaults", async (_, detail, getsThem) => {
  manifest('image: registry.test/shop:1');
  const show = async () => (detail ? fakeServiceDetail(detail) : Promise.reject(new ClusterError('not-found', 'none')));
  const admitBuild = vi.fn(fakeServices().admitBuild);
  const session = fakeSession(
    { targets: async () => [node('arm64')] },
    { services: fakeServices({ admitBuild, show }) },
  );
  await run(dryRun, fakeWorld(session, { cwd: at('app') }));
  expect(admitBuild.mock.calls.map(([{ spec }]) => 'imageDefaults' in spec)).toEqual([getsThem]);
});
