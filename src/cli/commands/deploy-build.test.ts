import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { Session } from '../../client/session.ts';
import { fakeDeployment, fakeServices } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const root = tempDir('deploy-build');
afterAll(() => removeDir(root));

const release = 'f'.repeat(64);
const ticket = { id: '1'.repeat(32), node: { nodeId: 'n2', address: 'n2:7420' } };
const manifest = { 'claudecluster.yaml': 'name: shop\nrun: dist/server\nbuild: make\nbuildSecrets: [TOKEN]' };

function cluster(change: Parameters<typeof fakeWorld>[1] = {}, files: Record<string, string> = manifest) {
  const cwd = writeProject(root, files);
  if (!('claudecluster.yaml' in files)) rmSync(join(cwd, 'claudecluster.yaml'));
  const services = {
    admitBuild: vi.fn<ServiceControl['admitBuild']>(async () => ({ ticket })),
    finishBuild: vi.fn(async () => ({ release })),
    plan: vi.fn(fakeServices().plan),
    start: vi.fn(fakeServices().start),
  };
  const build = vi.fn<Session['build']>(async (_node, _ticket, _source, { log }) => {
    await log(Buffer.from('::error::\u001b[2Jcompiled\n'));
    return { release: 'b'.repeat(64), notes: ['a note of the build host'], bytesTransferred: 7 };
  });
  const upload = vi.fn(async () => ({ bytesTransferred: 1 }));
  const session = fakeSession(
    { getUpdate: async () => fakeDeployment() },
    { build, upload, services: fakeServices(services) },
  );
  const saved = (): string => readFileSync(join(cwd, 'claudecluster.yaml'), 'utf8');
  return { ...fakeWorld(session, { cwd, ...change }), ...services, session, build, upload, cwd, saved };
}

it('deploy has a host build the source, shows its output, and deploys the release that the leader names', async () => {
  const world = cluster();
  expect((await run(['deploy', '--yes', '--version', '2'], world)).code).toBe(0);
  const source = world.build.mock.calls[0]?.[2].list.hash;
  expect(world.admitBuild.mock.calls).toMatchObject([[{ source, rebuild: false, recipe: { secrets: ['TOKEN'] } }]]);
  expect(world.finishBuild).toHaveBeenCalledWith({ service: 'shop', id: ticket.id, nodeId: 'n2' });
  expect(world.start.mock.calls).toMatchObject([[{ release }]]);
  expect(world.upload).not.toHaveBeenCalled();
  expect(world.err()).toMatch(
    /Building shop 2 on n2.\n(.*\n)* {2}\| ::error::compiled\n(.*\n)*Built release ffffffffff in/,
  );
  expect(world.out()).toMatch(/^note: a note of the build host\n/i);
});

it("the report separates the build's own time from the upload", async () => {
  let nowMs = 0;
  const clock = { ...fakeWorld().ctx.clock, nowMs: () => nowMs };
  for (const flags of [[], ['--json']]) {
    const world = cluster({ clock });
    world.build.mockImplementation(async (_node, _ticket, _source, { onProgress }) => {
      nowMs += 5_000;
      onProgress?.({ files: 1, filesTotal: 1, bytes: 1, bytesTotal: 1 });
      nowMs += 30_000;
      return { release, notes: [], bytesTransferred: 7 };
    });
    await run(['deploy', '--yes', ...flags], world);
    if (flags.length === 0) expect(world.out()).toContain('Took 42s, of which 30s for the build');
    else expect(world.json().at(-1)).toMatchObject({ build: { state: 'built', nodeId: 'n2', durationMs: 30_000 } });
  }
});

it('the bar of the upload is erased before the output of the build, and does not return', async () => {
  const world = cluster({ isTty: true });
  world.build.mockImplementation(async (_node, _ticket, _source, { log }) => {
    await vi.waitFor(() => expect(world.err()).toContain('uploading'));
    for (const text of ['one\n', 'two\n']) {
      await log(Buffer.from(text));
      await world.ctx.clock.sleep(1_000);
    }
    return { release, notes: [], bytesTransferred: 7 };
  });
  await run(['deploy', '--dry-run'], world);
  const err = world.err();
  expect(err).toContain('\u001b[G  | one\n  | two\n');
  expect(err.lastIndexOf('uploading')).toBeLessThan(err.indexOf('| one'));
  expect(world.start).not.toHaveBeenCalled();
});

it.each([9, 0])('a silent build is shown as a build after an upload of %i bytes', async (bytes) => {
  const world = cluster({ isTty: true });
  world.build.mockImplementation(async (_node, _ticket, _source, { onProgress }) => {
    onProgress?.({ files: 1, filesTotal: 1, bytes, bytesTotal: bytes });
    await vi.waitFor(() => expect(world.err()).toMatch(/building.* on n2/));
    return { release, notes: [], bytesTransferred: 7 };
  });
  await run(['deploy', '--dry-run'], world);
  expect(world.err()).toContain('Built release');
  expect(world.err().lastIndexOf('uploading')).toBeLessThan(world.err().indexOf('building'));
});

it('a release is reused with one line, and --rebuild asks for a new one', async () => {
  const world = cluster();
  world.admitBuild.mockResolvedValueOnce({ reuse: { release, builtAt: '2026-01-01T00:00:00.000Z' } });
  await run(['deploy', '--yes', '--json'], world);
  expect(world.err()).toMatch(/Reusing release ffffffffff, built on 2026-01-01 .*--rebuild/);
  expect(world.json().at(-1)).toMatchObject({ outcome: 'committed', build: { state: 'reused' } });
  expect(world.build).not.toHaveBeenCalled();
  await run(['deploy', '--yes', '--rebuild'], world);
  expect(world.admitBuild.mock.lastCall?.[0].rebuild).toBe(true);
});

it('deploy --json names a public variable that is only a secret before it builds, and with its plan', async () => {
  const world = cluster({}, { ...manifest, 'package.json': '{}' });
  world.session.services.secrets = async () => ({ secrets: [{ name: 'VITE_API', setAt: '', setBy: '' }] });
  await run(['deploy', '--yes', '--json'], world);
  expect(world.err()).toMatch(/buildSecrets: \[TOKEN, VITE_API\].*Building/s);
  expect(JSON.stringify(world.json()[0])).toContain('VITE_API');
  expect(world.admitBuild.mock.lastCall?.[0].recipe.secrets).toEqual(['TOKEN']);
});

it('--rebuild is refused with --plan, and without `build`', async () => {
  const [planned, plain] = [cluster(), cluster({}, { 'claudecluster.yaml': 'name: shop\nrun: a' })];
  expect((await run(['deploy', '--rebuild', '--plan', 'c'.repeat(10)], planned)).code).toBe(2);
  expect((await run(['deploy', '--rebuild', '--yes'], plain)).code).toBe(2);
  expect([planned.admitBuild.mock.calls, plain.upload.mock.calls]).toEqual([[], []]);
});

it('a failed build plans nothing, exits with 3, and has its last lines in the report and the summary', async () => {
  const world = cluster();
  world.build.mockImplementation(async (_node, _ticket, _source, { log }) => {
    await log(Buffer.from('a.ts:1\n\nerror TS2322'));
    throw new ClusterError('release-invalid', 'the build failed', { seen: 'exit code 2' });
  });
  expect((await run(['deploy', '--yes', '--json', '--summary', 'summary.md'], world)).code).toBe(3);
  const error = { code: 'release-invalid', nodeId: 'n2', evidence: ['a.ts:1', 'error TS2322'] };
  expect(world.json()).toMatchObject([{ outcome: 'refused', error, build: { state: 'failed' } }]);
  expect(readFileSync(join(world.cwd, 'summary.md'), 'utf8')).toMatch(/^### ❌ Build failed: `shop`.*\| error TS2322/s);
  expect([world.finishBuild.mock.calls, world.plan.mock.calls]).toEqual([[], []]);
});

it.each([
  ["Error: Cannot find module './conf.local'", 'src/conf.local.ts was not uploaded, because git ignores it'],
  ["a.ts(1,8): error TS2307: Cannot find module '../gen/api.js' or its types.", 'src/gen/api.ts was not uploaded'],
  ["Module not found: Can't resolve '@/gen/api'", 'src/gen/api.ts was not uploaded'],
  ["ModuleNotFoundError: No module named 'src.local'", 'src/local.py was not uploaded'],
  ['cat: NOTES: No such file or directory', 'NOTES was not uploaded, because .claudeclusterignore'],
  ["ENOENT: no such file or directory, open '/var/lib/claudecluster/build/app/.env'", '.env was not uploaded'],
  ["Cannot find module './gen/other'", 'fix it'],
  ["Cannot find module 'lib/conf.local'", 'fix it'],
  ["Cannot find package 'pg' imported from /app/src/gen/api.ts", 'fix it'],
  ['wrote src/gen/api.ts', 'fix it'],
])('a failed build prints its end once, and says if the upload ignored what it misses: %s', async (text, next) => {
  const world = cluster();
  mkdirSync(join(world.cwd, 'src/gen'), { recursive: true });
  for (const path of ['src/conf.local.ts', 'src/gen/api.ts', 'src/local.py', 'NOTES', '.env'])
    writeFileSync(join(world.cwd, path), '');
  writeFileSync(join(world.cwd, '.gitignore'), '*local*\ngen\n.env\n');
  writeFileSync(join(world.cwd, '.claudeclusterignore'), 'NOTES\n');
  world.build.mockImplementation(async (_node, _ticket, _source, { log }) => {
    await log(Buffer.from(`${text}\n${'  at a frame\n'.repeat(100)}its last line`));
    throw new ClusterError('release-invalid', 'the build failed', { next: 'fix it' });
  });
  expect((await run(['deploy', '--yes'], world)).code).toBe(3);
  expect(world.err()).toContain(`next:   ${next}`);
  expect(world.err().match(/its last line/g)).toHaveLength(1);
});

it('a finished build waits for the next leader, but not for ever', async () => {
  const [patient, lost] = [cluster(), cluster()];
  const noLeader = new ClusterError('no-leader', 'there is no leader');
  patient.finishBuild.mockRejectedValueOnce(noLeader);
  lost.finishBuild.mockRejectedValue(noLeader);
  expect((await run(['deploy', '--yes'], patient)).code).toBe(0);
  expect((await run(['deploy', '--yes'], lost)).code).toBe(1);
  expect(patient.build).toHaveBeenCalledOnce();
});

const npmProject = {
  'package.json': '{"name":"shop","scripts":{"start":"node a.js"}}',
  'package-lock.json': '{}',
  'a.js': '',
};

it('deploy asks about the database, the migration and the worker, also with --domain', async () => {
  const scripts = { start: 'node a.js', migrate: 'node m.js', worker: 'node w.js' };
  const files = {
    ...npmProject,
    'm.js': '',
    'w.js': '',
    'package.json': JSON.stringify({ scripts, dependencies: { pg: '8' } }),
  };
  const answering = (...answers: string[]) =>
    cluster({ canAsk: true, ask: async () => true, askLine: async () => answers.shift() ?? null }, files);
  const [world, cancelled] = [answering('', 'y', 'Yes'), answering('y')];
  for (const one of [world, cancelled]) await run(['deploy', '--domain', 'a.example.com'], one);
  expect(world.saved()).toMatch(/\nreleaseCommand: node m.js\nprocesses:\n {2}worker: node w.js\n.*# database: /s);
  expect(existsSync(join(cancelled.cwd, 'claudecluster.yaml'))).toBe(false);
});

it('the question about a directory of uploads names the field `data`', async () => {
  const askLine = vi.fn(async (_question: string) => 'y');
  const world = cluster({ canAsk: true, ask: async () => true, askLine }, { ...npmProject, 'uploads/.keep': '' });
  await run(['deploy', '--domain', 'a.example.com'], world);
  expect(askLine).toHaveBeenCalledExactlyOnceWith(
    'The project seems to write to uploads, whose files git does not keep. Add `data` to allow those writes and keep the files across releases? [y/N] ',
  );
  expect(world.saved()).toContain('\ndata: [uploads]\n');
});

it('without a manifest, deploy proposes `build`, and asks for the domain until it is valid', async () => {
  const answers = ['https://shop.example.com/', 'Shop.example.com, www.example.com'];
  const world = cluster(
    { canAsk: true, ask: async () => true, askLine: async () => answers.shift() ?? null },
    npmProject,
  );
  expect((await run(['deploy'], world)).code).toBe(0);
  expect(world.err()).toContain(
    'is not a domain. Enter only the name, without scheme, port or path: shop.example.com.',
  );
  expect(world.saved()).toMatch(
    /^name: shop\ninstall: npm ci\nrun: node a.js\ndomain: \[shop.example.com, www.example.com\]\nenv:\n {2}NODE_ENV: production\n# h/,
  );
  expect(world.admitBuild.mock.calls).toMatchObject([[{ spec: { port: null, domain: { length: 2 } } }]]);
});

it('an empty answer means no domain, and Ctrl-C at the question saves nothing', async () => {
  const answering = (answer: string | null) =>
    cluster({ canAsk: true, ask: async () => true, askLine: async () => answer }, npmProject);
  const [none, cancelled] = [answering(''), answering(null)];
  for (const world of [none, cancelled]) expect((await run(['deploy'], world)).code).toBe(0);
  expect(none.saved()).not.toContain('domain');
  expect([existsSync(join(cancelled.cwd, 'claudecluster.yaml')), cancelled.admitBuild.mock.calls]).toEqual([false, []]);
});

it('a script passes --domain, may repeat it, and learns that it does not change a manifest', async () => {
  const world = cluster({}, npmProject);
  const deploy = async (domain: string) => (await run(['deploy', '--yes', '--domain', domain], world)).code;
  const codes = [];
  for (const domain of ['192.0.2.1', 'a.example.com', 'a.example.com', 'b.example.com'])
    codes.push(await deploy(domain));
  expect(codes).toEqual([2, 0, 0, 2]);
  expect(world.saved()).toContain('\ndomain: a.example.com\n');
});

it('`services check` describes the source and its build', async () => {
  const world = cluster({}, { ...manifest, '.nvmrc': '22' });
  expect((await run(['services', 'check'], world)).code).toBe(0);
  expect(world.out()).toMatch(/is valid.*, source \w{10},.*\n {2}A host builds it with Node.js 22, within 30m/);
});
