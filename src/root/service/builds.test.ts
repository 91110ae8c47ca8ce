import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { ClusterError } from '../../errors.ts';
import { applyRequest } from '../../guard/service/requests/requests.ts';
import { applySecretCommand } from '../../guard/service/requests/secret-commands.ts';
import { spoolName } from '../../services/build-protocol.ts';
import { sealSecret } from '../../services/secrets/seal.ts';
import type { BuildCommand } from '../../services/service-host.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { hostKeyFile, servicePaths } from '../../systemd/service-paths.ts';
import { findSpool, withBuilds } from './builds.ts';
import { createSystemdGuard, noReleaseWork } from './unit.ts';

const [id, otherId, revision] = ['1'.repeat(16), '2'.repeat(16), 'a'.repeat(16)];
const template = new URL('../../../packaging/files/systemd/claudecluster-build@.service', import.meta.url).pathname;
const mib = 2 ** 20;

/** The test plays systemd. */
function createHost({ availableMib = 1_000, reserveBytes = 0 } = {}) {
  const root = tempDir('systemd-builds');
  onTestFinished(() => removeDir(root));
  const host = hostPaths(root);
  const paths = servicePaths(host, 'shop');
  for (const dir of [paths.base, paths.dropIns, hostKeyFile(host)]) mkdirSync(dirname(dir), { recursive: true });
  const systemd = { startFails: false, dropIn: '', calls: [] as string[] };
  const systemctl = async (args: string[]): Promise<string> => {
    systemd.calls.push(args.join(' '));
    if (args[0] === 'start' && systemd.startFails) throw new ClusterError('service-manager', 'systemctl start failed');
    return `FragmentPath=${template}\nDropInPaths=${systemd.dropIn}`;
  };
  const resolvConf = join(root, 'resolv.conf');
  const guard = withBuilds(createSystemdGuard(host, paths, noReleaseWork, systemctl), {
    reserveBytes: () => reserveBytes,
    availableBytes: () => availableMib * mib,
    resolvConf,
  });
  return {
    root,
    paths,
    guard,
    systemd,
    resolvConf,
    builds: join(paths.base, 'builds'),
    daemon: createSystemdHost({ paths: host, clock: guard.clock }),
    files: () => readdirSync(root, { recursive: true }).filter((path) => path.includes(id)),
    /** Returns the lines of the unit. */
    async start(fields: Partial<BuildCommand & { verb: 'start-build' }> = {}): Promise<string[]> {
      await applyRequest(guard, { verb: 'start-build', id, secrets: '', names: [], timeoutMs: 9_000, ...fields });
      const unit = `run/systemd/system/claudecluster-build-${fields.id ?? id}@shop.service`;
      return readFileSync(join(root, unit), 'utf8').split('\n');
    },
  };
}

it("the unit of a build has its own user and the timeout, and an operator's drop-in comes last", async () => {
  const { root, start, systemd } = createHost();
  systemd.dropIn = join(root, 'claudecluster-build@.service.d/tools.conf');
  mkdirSync(dirname(systemd.dropIn));
  writeFileSync(systemd.dropIn, '[Service]\nBindReadOnlyPaths=/opt/go');
  const unit = await start();
  expect(unit).toEqual(expect.arrayContaining(['User=ccb-%i', 'RuntimeMaxSec=9000ms', 'OOMScoreAdjust=1000']));
  expect(unit.at(-1)).toBe('BindReadOnlyPaths=/opt/go');
});

it.each([
  { availableMib: 480, wantedMib: undefined, ownMib: 360, swapMib: 0 },
  { availableMib: 4_000, wantedMib: 500, ownMib: 500, swapMib: 0 },
  { availableMib: 4_000, wantedMib: 3_200, ownMib: 3_200, swapMib: 0 },
  { availableMib: 200, wantedMib: 1_000, ownMib: 180, swapMib: 820 },
])(
  'with $availableMib MiB available, a build that asks for $wantedMib gets $ownMib and $swapMib of swap',
  async (row) => {
    const unit = await createHost(row).start(row.wantedMib ? { memoryBytes: row.wantedMib * mib } : {});
    expect(unit).toEqual(
      expect.arrayContaining([`MemoryMax=${row.ownMib * mib}`, `MemorySwapMax=${row.swapMib * mib}`]),
    );
  },
);

it('a host with little available memory refuses a build without `buildMemory`', async () => {
  const { start, files } = createHost({ availableMib: 200 });
  const detail = { seen: '150 MiB to spare', wanted: 'at least 256 MiB' };
  await expect(start()).rejects.toMatchObject({ code: 'refused', detail });
  expect(files()).toEqual([]);
});

it('a build takes the cache with it, and a repeated request changes nothing', async () => {
  const { start, builds } = createHost();
  mkdirSync(join(builds, 'cache/npm'), { recursive: true });
  await start();
  await start();
  expect([readdirSync(builds), readdirSync(join(builds, id, 'cache'))]).toEqual([[id], ['npm']]);
});

it('a build gets only the secrets that its request names, and none starts without one of them', async () => {
  const { guard, paths, start, files } = createHost();
  const { publicKey } = applySecretCommand(guard, 'hostKey', {});
  const secrets = ['DATABASE_URL', 'NPM_TOKEN'].map((name) =>
    sealSecret('shop', name, `value of ${name}`, [publicKey]),
  );
  applySecretCommand(guard, 'storeSecrets', { sealed: { revision, secrets } });
  await expect(start({ secrets: revision, names: ['NPM_TOKEN', 'constructor'] })).rejects.toThrow(
    'not set: constructor',
  );
  expect(files()).toEqual([]);
  await start({ secrets: revision, names: ['NPM_TOKEN'] });
  const credential = JSON.parse(readFileSync(join(paths.secrets, `build-${id}`), 'utf8'));
  expect(credential.secrets).toEqual({ NPM_TOKEN: 'value of NPM_TOKEN' });
});

it("a build may reach a link-local address only if it is the host's name server", async () => {
  const { start, resolvConf } = createHost();
  const servers = ['10.0.0.2', '169.254.7.7', 'fe80::1%eth0', '169.254.bad'].map((one) => `nameserver ${one}\n`);
  writeFileSync(resolvConf, `#nameserver 169.254.8.8\n${servers.join('')}`);
  const allowed = (await start()).filter((line) => line.startsWith('IPAddressAllow'));
  expect(allowed).toEqual(['IPAddressAllow=169.254.7.7', 'IPAddressAllow=fe80::1']);
});

it('a build that systemd does not start leaves no file, and none starts on a disk with only its reserve', async () => {
  const failed = createHost();
  failed.systemd.startFails = true;
  await expect(failed.start()).rejects.toMatchObject({ code: 'service-manager' });
  const full = createHost({ reserveBytes: 2 ** 50 });
  await expect(full.start()).rejects.toMatchObject({ code: 'disk' });
  expect([...failed.files(), ...full.files()]).toEqual([]);
});

it('the next build first ends an earlier one, and deletes what is left of it', async () => {
  const { start, systemd, files } = createHost();
  await start();
  systemd.calls = [];
  await start({ id: otherId });
  expect(systemd.calls[0]).toBe('stop claudecluster-build-watch@*.service');
  expect(files().filter((path) => !path.includes('.trash'))).toEqual([]);
});

it.each([
  ['oom-kill 1000', { cause: 'memory', limitBytes: 1000 }],
  ['oom-kill 1000 host', { cause: 'host-memory' }],
  ['timeout 1000', { cause: 'timeout' }],
  ['disk', { cause: 'disk' }],
  ['signal 1000', { cause: 'other', why: expect.stringContaining(`journalctl -u claudecluster-build-${id}@shop`) }],
])('the daemon reads the end "%s" of a build', (text, end) => {
  const { paths, daemon } = createHost();
  expect(daemon.buildEnd?.('shop', id)).toBeNull();
  writeFileSync(join(paths.events, `build-${id}.ended`), `${text}\n`);
  expect(daemon.buildEnd?.('shop', id)).toEqual(end);
});

it("root reads a build's contents only from a regular file", async () => {
  const { paths, builds, start, resolvConf } = createHost();
  await start();
  const release = 'b'.repeat(64);
  const file = join(builds, id, 'tmp', spoolName(release));
  const spool = () => findSpool(paths, release) ?? expect.unreachable();
  expect(findSpool(paths, release)).toBeUndefined();
  writeFileSync(resolvConf, 'not for builds');
  symlinkSync(resolvConf, file);
  expect(spool().open).toThrow('ELOOP');
  spool().remove();
  execFileSync('mkfifo', [file]);
  expect(spool().open).toThrow('not a regular file');
  spool().remove();
  writeFileSync(file, 'built');
  const fd = spool().open();
  onTestFinished(() => closeSync(fd));
  expect(readFileSync(fd, 'utf8')).toBe('built');
});
