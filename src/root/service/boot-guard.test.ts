/** The guard of a boot, with a stand-in for systemctl. */
import { cpSync, existsSync, lstatSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { repoRoot } from '../../../test/support/cli.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { switchLink } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { ServiceSpec, Slot } from '../../ports/services.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { eventFile } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { eventsOf, replicaUnit, servicePaths, serviceUnit } from '../../systemd/service-paths.ts';
import { plannedMark, startAtBoot } from './boot-guard.ts';

const withDomain: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], port: null };
const withHeldPort: Partial<ServiceSpec> = {
  socket: true,
  port: 3000,
  health: { kind: 'http', host: '127.0.0.1', port: null, path: '/' },
};

function setUp(specs: Record<string, Partial<ServiceSpec> | null>) {
  const root = tempDir('boot-guard');
  onTestFinished(() => removeDir(root));
  const host = hostPaths(root);
  const pathsOf = (name: string) => servicePaths(host, name);
  for (const unit of ['claudecluster-service@.service', 'claudecluster-start@.service'])
    cpSync(join(repoRoot, 'packaging/files/systemd', unit), join(root, 'usr/lib/systemd/system', unit));
  for (const [name, spec] of Object.entries(specs)) {
    const { base, dropIns } = pathsOf(name);
    for (const path of [base, dropIns]) mkdirSync(dirname(path), { recursive: true });
    createServiceBase(base);
    if (spec !== null) switchLink(nodePaths(base).dist, `releases/${addServiceRelease(base, spec)}`);
  }
  const changes: string[][] = [];
  const logged: string[] = [];
  const systemd = { refuses: (_args: string[]): boolean => false };
  const systemctl = async (args: string[]): Promise<string> => {
    if (systemd.refuses(args)) throw new Error('refused');
    if (['start', 'restart', 'daemon-reload'].includes(args[0] ?? '')) changes.push(args);
    return '';
  };
  return {
    root,
    pathsOf,
    changes,
    logged,
    systemd,
    boot: () => startAtBoot(host, Object.keys(specs), systemctl, (line) => logged.push(line)),
    isMarked: (name: string) => lstatSync(plannedMark(pathsOf(name)), { throwIfNoEntry: false }) !== undefined,
    skipsGuard: (name: string, slot?: Slot) => existsSync(plannedMark(pathsOf(name), slot)),
  };
}

const start = (...units: string[]): string[] => ['start', '--no-block', ...units];

it('a boot starts all services with one reload and one request, and no unit that would run nothing', async () => {
  const { boot, changes, isMarked, skipsGuard } = setUp({ shop: withDomain, one: {}, two: {}, absent: null });
  await boot();
  const units = [replicaUnit('shop', 'web.1'), serviceUnit('one'), serviceUnit('two')];
  expect(changes).toEqual([['daemon-reload'], start(...units)]);
  expect(['shop', 'one', 'two', 'absent'].every(isMarked)).toBe(true);
  expect([skipsGuard('shop', 'web.1'), skipsGuard('one')]).toEqual([true, true]);
  expect([skipsGuard('shop'), skipsGuard('absent')]).toEqual([false, false]);
});

it('a process that crashes right after the boot gets its guard, although the marks still exist', async () => {
  const { boot, pathsOf, skipsGuard } = setUp({ shop: withDomain });
  await boot();
  rmSync(eventFile(eventsOf(pathsOf('shop'), 'web.1'), 'plan'));
  expect(skipsGuard('shop', 'web.1')).toBe(false);
});

it('at a boot, systemd has read the settings of a held port before it opens that port', async () => {
  const { boot, changes } = setUp({ shop: withHeldPort });
  await boot();
  expect(changes).toEqual([['daemon-reload'], ['start', 'claudecluster-port@shop.socket'], start(serviceUnit('shop'))]);
});

it.for([
  'var/lib/claudecluster/services/shop/trial.json',
  'var/lib/claudecluster/services/shop/trial.ending.json',
  'var/lib/claudecluster/services/shop/adoption.json',
  'etc/systemd/system/claudecluster-service@shop.service',
  'etc/systemd/system/claudecluster-start@shop.service.d/own.conf',
  'run/systemd/units/invocation:claudecluster-service@shop.service',
  'run/systemd/units/invocation:claudecluster-start@shop.service',
  'run/systemd/units/invocation:claudecluster-queue@shop.service',
])('with /%s, a boot leaves the service to its own guard', async (file) => {
  const { root, boot, changes, isMarked } = setUp({ shop: {}, blog: withDomain });
  mkdirSync(dirname(join(root, file)), { recursive: true });
  if (file.includes('invocation:')) symlinkSync('inv', join(root, file));
  else writeFileSync(join(root, file), '{}');
  await boot();
  expect([changes, isMarked('shop')]).toEqual([[start(replicaUnit('blog', 'web.1'))], false]);
});

it('a repeated boot decides no start again', async () => {
  const { boot, changes } = setUp({ shop: {} });
  await boot();
  await boot();
  expect(changes).toEqual([['daemon-reload'], start(serviceUnit('shop'))]);
});

it("a failure of one service's guard at a boot leaves that service unmarked, and the others start", async () => {
  const { boot, changes, logged, systemd, isMarked } = setUp({ shop: withHeldPort, blog: withDomain });
  systemd.refuses = (args) => args.includes('claudecluster-port@shop.service');
  await boot();
  expect([changes, isMarked('shop')]).toEqual([[start(replicaUnit('blog', 'web.1'))], false]);
  expect(logged).toContain('shop: leaving the start to its own guard: Error: refused');
});

it('a boot marks no service if systemd refuses the starts', async () => {
  const { boot, systemd, isMarked } = setUp({ shop: withDomain });
  systemd.refuses = ([verb]) => verb === 'start';
  await expect(boot()).rejects.toThrow('refused');
  expect(isMarked('shop')).toBe(false);
});
