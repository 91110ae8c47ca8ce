/** What a service takes from its image, from the manifest as typed to the packed release. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { type TestImage, writeImage } from '../../../test/support/images.ts';
import { imageWith } from '../../../test/support/pack-image.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { homeIn } from '../../services/environment.ts';
import { expandArgv } from '../../services/expand.ts';
import type { ExistingService } from '../pack/choose-image-defaults.ts';
import { type PackedService, packService, type TargetNode } from '../pack.ts';
import type { PackedImage } from './pack-image.ts';

interface Case {
  /** Further settings under `image`. */
  under?: string;
  /** Further lines of the manifest. Default: a domain. */
  lines?: string;
  config?: TestImage['config'];
  files?: Record<string, string>;
  existing?: ExistingService;
  nodes?: TargetNode[];
}

const files = {
  'bin/sh': '#!',
  'bin/curl': '#!',
  'etc/passwd': 'root:x:0:0::/root:\nredis:x:999:998::/data:\n',
  'etc/group': 'root:x:0:\nredis:x:998:\n',
};
const checking = (...Test: string[]) => ({ Healthcheck: { Test } });
const exposing = (...ports: string[]) => ({ ExposedPorts: Object.fromEntries(ports.map((port) => [port, {}])) });
const usual = { ...exposing('80/tcp'), ...checking('CMD', 'curl', 'localhost') };
const olderNode: TargetNode = { nodeId: 'n1', role: 'worker', labels: {}, outdatedFor9: 'package' };

async function pack({ under = '', lines = 'domain: shop.test', config = usual, existing, nodes, ...more }: Case = {}) {
  const path = tempDir('defaults');
  writeImage(join(path, 'shop.tar'), imageWith([{ ...files, ...more.files }], config));
  writeFileSync(join(path, 'claudecluster.yaml'), `name: shop\nimage: {archive: shop.tar, ${under}}\n${lines}\n`);
  const packed = await packService({ path, nodes, env: {}, findService: async () => existing ?? null });
  onTestFinished(packed.done);
  return packed as PackedService & Pick<PackedImage, 'settings'>;
}

const taken = ({ spec, settings }: Awaited<ReturnType<typeof pack>>) => [
  settings.user.name,
  spec.network?.port,
  spec.health.kind,
];
const [all, none] = [
  ['root', 80, 'exec'],
  ['app', undefined, 'tcp'],
];

describe('the defaults of an image', () => {
  it.each<[string, Case, unknown[]]>([
    ['a new service takes them', {}, all],
    ['a service that has them keeps them', { existing: { image: { defaults: [] } } }, all],
    ['an existing image goes without', { existing: { image: { port: 80 } } }, none],
    ['an existing directory goes without', { existing: {} }, none],
    ['a new service beside a node of 0.9.0 goes without', { nodes: [olderNode] }, none],
    ['`defaults: true` turns them on', { existing: {}, under: 'defaults: true' }, all],
    ['`defaults: false` turns them off', { existing: { image: { defaults: [] } }, under: 'defaults: false' }, none],
    ['`user: root` changes only the user', { existing: {}, under: 'user: root' }, ['root', undefined, 'tcp']],
    [
      'the manifest has priority',
      { under: 'port: 81, user: redis', lines: 'domain: shop.test\nprocesses: {web: {health: /up}}' },
      ['redis', 81, 'http'],
    ],
  ])('%s', async (_, given, wanted) => {
    expect(taken(await pack(given))).toEqual(wanted);
  });

  it('leave the release of an existing service without a key that 0.9.0 refuses', async () => {
    const { spec, settings } = await pack({ existing: {} });
    expect(Object.keys(spec).filter((key) => /^image./.test(key))).toEqual([]);
    expect(settings.user).toEqual({ uid: 1000, gid: 1000, name: 'app', isSubstitute: true });
  });

  it.each<[Case, string]>([
    [{ under: 'user: root' }, 'remove `image.user`'],
    [{ existing: { image: { defaults: [] } } }, 'write `defaults: false` under `image`'],
  ])('never reach a node of 0.9.0: %j', async (given, remedy) => {
    const refusal = { code: 'refused', detail: { next: expect.stringContaining(remedy) } };
    await expect(pack({ ...given, nodes: [olderNode] })).rejects.toMatchObject(refusal);
  });

  it('give an unchanged project the same release at its second deployment', async () => {
    const { spec, version } = await pack();
    const second = await pack({ existing: { image: { defaults: spec.imageDefaults ?? [], port: 80 } } });
    expect(second.version.buildHash).toBe(version.buildHash);
  });
});

describe('EXPOSE', () => {
  const running = { image: { defaults: ['port' as const], port: 8080 } };

  it.each<[string, Case, number | undefined]>([
    ['counts only TCP', { config: exposing('80/tcp', '53/udp') }, 80],
    ['chooses none of several', { config: exposing('80/tcp', '22/tcp') }, undefined],
    ['follows a later image', { existing: running }, 80],
    ['keeps the network when a later image has several', { existing: running, config: exposing('1', '2') }, 8080],
    ['keeps the network when a later image has none', { existing: running, config: {} }, 8080],
    ['yields to `port: false`', { existing: running, under: 'port: false', config: exposing('80') }, undefined],
    ['is behind a public `port`', { lines: 'port: 8000' }, 80],
    ['means nothing to a worker', { lines: 'run: /server work' }, undefined],
  ])('%s', async (_, given, port) => {
    const { spec, notes } = await pack(given);
    expect([spec.network?.port, notes]).toEqual([port, []]);
  });

  it.each([
    ['port: 2379\nhosts: [a, b, c]\nquorum: {status: /server}', '`quorum`'],
    ['domain: shop.test\npublicPorts: [2222]', '`publicPorts`'],
    ['domain: shop.test\nenv: {PORT: 3333}', 'PORT in `env`'],
    ['port: 3000\nrun: /server --port 3000', 'the port in `run`'],
    ['port: 3000\nhealth: http://127.0.0.1:9000/up', 'a `health` with an address'],
    ['port: 3000\nprocesses: {w: {run: /server, health: "http://127.0.0.1:9000/"}}', 'a `health` with an address'],
  ])('is skipped with a note beside %j', async (lines, conflict) => {
    const { spec, notes } = await pack({ lines, config: exposing('80/tcp') });
    expect(spec.network).toBeUndefined();
    expect(notes).toEqual([expect.stringContaining(`because ${conflict} conflicts with its EXPOSE 80`)]);
  });

  it('`port: false` allows what needs the network of the host, and refuses `hostPorts`', async () => {
    const lines = 'port: 3000\nhealth: http://127.0.0.1:9000/up';
    expect((await pack({ under: 'port: false', lines })).notes).toEqual([]);
    await expect(pack({ under: 'port: false, hostPorts: [25]' })).rejects.toMatchObject({ code: 'config' });
  });
});

describe('HEALTHCHECK', () => {
  const script = 'curl -f localhost:$PORT/up?id=$$ || exit 1';

  it.each<[TestImage['config'], string[]]>([
    [checking('CMD-SHELL', script), ['/bin/sh', '-c', script]],
    [{ ...checking('CMD-SHELL', 'true'), Shell: ['/server', '-e'] }, ['/server', '-e', 'true']],
    [checking('CMD', '/server', '$PORT'), ['/server', '$PORT']],
  ])('runs as Docker would: %j', async (config, argv) => {
    const { health } = (await pack({ config })).spec;
    expect(health.kind === 'exec' && expandArgv(health.argv, { PORT: '1' })).toEqual(argv);
  });

  it.each<[Case, string]>([
    [{ config: checking('CMD-SHELL', 'pgrep server') }, "does not see the image's processes"],
    [{ config: checking('CMD-SHELL', 'wget -q localhost:$PORT') }, 'the image lacks wget'],
    [{ config: checking('CMD', '/check') }, 'the image lacks /check'],
    [{ under: 'port: false' }, "port 80 of the host's network"],
    [{ lines: 'port: 3000', config: checking('CMD', 'curl', '127.0.0.1:9000') }, 'port 9000'],
  ])('is skipped with a note if it cannot pass: %j', async (given, reason) => {
    const { spec, notes } = await pack(given);
    expect([spec.health.kind, notes]).toEqual(['tcp', [expect.stringContaining(reason)]]);
  });

  it.each<[Case, string]>([
    [{ config: checking('NONE') }, 'tcp'],
    [{ lines: 'port: 3000', config: checking('CMD', 'curl', '127.0.0.1:3000') }, 'exec'],
    [{ lines: '', config: checking('CMD', '/server', 'ping') }, 'exec'],
    [{ lines: 'run: /server work', config: checking('CMD', '/server', 'ping') }, 'process'],
  ])('%j has the check %s', async (given, kind) => {
    expect((await pack(given)).spec.health.kind).toBe(kind);
  });

  it.each([
    [10, '', 60_000],
    [120, '', 240_000],
    [120, 'ready: 20s', 20_000],
    [86_400, '', 3_600_000],
  ])('with a start period of %i s and %j, a release has %i ms', async (seconds, line, readyMs) => {
    const config = { Healthcheck: { Test: ['CMD', '/server'], StartPeriod: seconds * 1e9 } };
    expect((await pack({ config, lines: `domain: shop.test\n${line}` })).spec.readyMs).toBe(readyMs);
  });
});

describe("the image's user", () => {
  const userOf = async (given: Case): Promise<string> => {
    const { name, uid, gid, ignoresChanges } = (await pack(given)).settings.user;
    return `${name} ${uid}:${gid}${ignoresChanges ? ', ignores changes' : ''}`;
  };
  const startingWith = (script: string, more = {}): Case => ({
    config: { Entrypoint: ['/server', '--', 'enter.sh'] },
    files: { 'usr/local/bin/enter.sh': `#!/bin/sh\n${script}\n`, ...more },
  });

  it.each<[Case, string]>([
    [{}, 'root 0:0, ignores changes'],
    [{ files: { 'etc/passwd': '', 'etc/group': '' } }, 'root 0:0, ignores changes'],
    [{ config: { User: 'redis' } }, 'redis 999:998'],
    [{ config: { User: 'redis' }, under: 'user: root' }, 'root 0:0, ignores changes'],
    [{ under: 'user: redis' }, 'redis 999:998, ignores changes'],
    [{ under: 'user: "77:redis"' }, 'app 77:998, ignores changes'],
    [{ ...startingWith('exec gosu redis "$0"'), under: 'user: 1000' }, 'app 1000:1000, ignores changes'],
  ])('of %j is %s', async (given, user) => {
    expect(await userOf(given)).toBe(user);
  });

  it('must be in the image, and have a valid name', async () => {
    await expect(pack({ under: 'user: ann' })).rejects.toThrow("image.user names ann, which is not in the image's");
    await expect(pack({ under: 'user: "a b"' })).rejects.toMatchObject({ code: 'config' });
  });

  it.each([
    'exec gosu redis "$0" "$@"',
    // biome-ignore lint/suspicious/noTemplateCurlyInString: a shell expands it
    '\t\texec gosu redis:redis "${BASH_SOURCE[0]}" "$@"',
    'exec su-exec redis "$BASH_SOURCE" "$@"',
    'exec setpriv --reuid=redis --regid=redis --init-groups \\\n "$0" "$@"',
    '[ "$(id -u)" = 0 ] && exec /usr/sbin/runuser -u redis -- sh $0',
    'exec su redis -c /usr/local/bin/enter.sh',
    'exec /opt/base.sh "$@"',
  ])('is the one as whom this script starts itself again: %s', async (script) => {
    const given = startingWith(script, { 'opt/base.sh': 'exec gosu redis "$0"' });
    expect(await userOf(given)).toBe('redis 999:998, ignores changes');
  });

  it('is an ordinary one if such a script has its user in a variable', async () => {
    expect(await userOf(startingWith('exec gosu "$PUID" "$0"'))).toBe('app 1000:1000, ignores changes');
  });

  it.each([
    'exec gosu redis "$@"',
    '# exec gosu redis "$0"',
    'echo "run sudo $0"',
    'exec gosu redis "$(dirname "$0")/server"',
    'exec "$0" --again',
  ])('stays root with this script: %s', async (script) => {
    expect(await userOf(startingWith(script))).toBe('root 0:0, ignores changes');
  });

  it('decides about HOME, so an existing service keeps its own', async () => {
    const config = { Env: ['HOME=/root'] };
    const cases: Case[] = [{}, { existing: {} }, { existing: {}, under: 'user: root' }];
    const homes = await Promise.all(cases.map(async (given) => homeIn((await pack({ ...given, config })).settings)));
    expect(homes).toEqual(['/root', '/.claudecluster/state', '/root']);
  });
});
