/** Carries out an adoption. It never writes to the code or restarts the unit, and repeating it completes or repairs it. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { type Disk, readTextOrNull, renameDurable, switchLink, writeTextAtomic } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { noteCommitted } from '../../release/committed.ts';
import { diskError, requireDiskSpace } from '../../release/disk-space.ts';
import { hashRelease } from '../../release/hash.ts';
import { installPartial } from '../../release/install.ts';
import { removeDirectory } from '../../release/prune.ts';
import { separateIfSpaceAllows } from '../../release/separate.ts';
import { checkServiceTree, metadataDir, serviceStamp, specFile } from '../../release/service-tree.ts';
import { partialPath } from '../../release/store.ts';
import { removeTree } from '../../release/tree.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { checkSettings, hasGuard } from '../../root/adopted/bypass.ts';
import { planAdoptedStart, withAdoption } from '../../root/adopted/guard.ts';
import { copyRegularFile, withPinnedParent } from '../../root/adopted/host-files.ts';
import { ensureView, renewViews } from '../../root/adopted/view.ts';
import { readReleaseRules } from '../../root/release-rules.ts';
import { createSystemdGuard, noReleaseWork, type SystemdGuard } from '../../root/service/unit.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import {
  type AdoptionRecord,
  adoptedFiles,
  dropInOf,
  formatDropIn,
  monitorUnit,
  readAdoption,
  writeAdoption,
} from '../../systemd/adoption-record.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { type ServicePaths, servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { readUnit } from '../../systemd/unit-settings.ts';
import { type AdoptionPlan, requireUnused } from './plan-adoption.ts';

export interface AdoptDeps {
  host: HostPaths;
  clock: Clock;
  disk: Disk;
  systemctl: Systemctl;
  /** Runs a program of the host. Throws ClusterError if it fails. */
  run(program: string, args: string[]): void;
}

const lockWaitMs = 60_000;

/** Runs one adoption or return at a time on the host. Throws ClusterError. */
export async function withAdoptionLock<T>(
  { host, clock }: AdoptDeps,
  doing: string,
  work: () => Promise<T>,
): Promise<T> {
  using _lock = await takeCommandLock(join(host.run, 'adopt.lock'), doing, clock, lockWaitMs);
  try {
    return await work();
  } catch (thrown) {
    throw diskError(thrown, doing);
  }
}

/** The daemon ignores this name, so it sees a complete base directory or none. */
export const stagingOf = (host: HostPaths): string => join(servicesOf(host.base), '.adopting');

/** Throws ClusterError. */
export function adopt(deps: AdoptDeps, plan: AdoptionPlan): Promise<void> {
  const { host, disk, systemctl } = deps;
  const paths = servicePaths(host, plan.name);
  return withAdoptionLock(deps, `adopting ${plan.record.unit}`, async () => {
    if (plan.first !== null) await createBase(deps, paths, plan, plan.first);
    const before = readAdoption(paths.base);
    if (before === null || before.phase === 'releasing')
      throw new ClusterError('refused', `${plan.name} was returned to the host meanwhile`, {
        next: 'repeat the command',
      });
    const record: AdoptionRecord = { ...before, ...plan.record, phase: 'adopted' };
    // From now on a release can write to its files, which must not reach its rollback target.
    if (record.asRoot && !before.asRoot)
      await separateIfSpaceAllows(paths.base).then(() => renewViews(paths.base, record));
    const guard = withAdoption(createSystemdGuard(host, paths, noReleaseWork, systemctl));
    if (before.phase === 'adopting') await inheritProcess(deps, guard);
    const [dropIn, text] = [dropInOf(host, record.unit), formatDropIn(paths, record)];
    if (readTextOrNull(dropIn) !== text) {
      disk.mkdir(dirname(dropIn));
      disk.fsyncDir(dirname(dirname(dropIn)));
      writeTextAtomic(dropIn, text, disk);
    }
    await systemctl(['daemon-reload']);
    await systemctl(['start', `${monitorUnit}.service`]);
    deps.run(join(host.package, 'service-units'), ['open', plan.name]);
    writeAdoption(paths.base, record, disk);
    const problem = checkSettings(paths, record, await readUnit(systemctl, record.unit));
    if (problem !== null) throw new ClusterError('operator-needed', problem.seen, { next: problem.next });
  });
}

type FirstRelease = NonNullable<AdoptionPlan['first']>;

async function createBase(
  deps: AdoptDeps,
  paths: ServicePaths,
  { record }: AdoptionPlan,
  first: FirstRelease,
): Promise<void> {
  const { host, disk, clock } = deps;
  const staging = stagingOf(host);
  await removeTree(staging);
  const { diskReserveBytes } = readReleaseRules(host.nodeConfig);
  await requireDiskSpace(host.base, diskReserveBytes, first.sizeBytes, first.entries.length);
  try {
    createServiceBase(staging, disk, paths.name);
    const original = await installFirstRelease(staging, record, first);
    await ensureView(staging, record, original);
    noteCommitted(staging, original, clock.wallIso(), disk);
    switchLink(nodePaths(staging).dist, `releases/${original}`, disk);
    writeAdoption(staging, { ...record, original, adoptedAt: clock.wallIso() }, disk);
    requireUnused(paths.base, record.unit);
    if (existsSync(paths.base)) await removeDirectory(paths.base);
    for (const dir of [paths.events, paths.runDir]) await removeTree(dir);
    renameDurable(staging, paths.base, disk);
  } finally {
    await removeTree(staging);
  }
}

/** Returns its buildHash. Hosts with the same code and settings get the same one. */
async function installFirstRelease(
  base: string,
  { code, program }: AdoptionPlan['record'],
  { spec, entries }: FirstRelease,
): Promise<string> {
  const copy = join(base, 'copy');
  mkdirSync(copy, { mode: 0o700 });
  const { uid, gid } = statSync(copy);
  for (const { path, kind, mode, target } of entries) {
    const to = join(copy, path);
    if (target !== undefined) symlinkSync(target, to);
    else if (kind === 'directory') mkdirSync(to, { mode: 0o755 });
    else {
      withPinnedParent(program === '' ? join(code, path) : code, (from) => copyRegularFile(from, to));
      // A copy that root makes may keep the owner of its source.
      chownSync(to, uid, gid);
      chmodSync(to, mode & 0o111 ? 0o555 : 0o444);
    }
  }
  const buildHash = await stampCopy(copy, spec);
  renameSync(copy, partialPath(base, buildHash));
  await installPartial(base, buildHash);
  return buildHash;
}

/** Adds the spec and the stamp, and returns the buildHash. Throws ClusterError 'release-invalid', or errno errors. */
async function stampCopy(dir: string, spec: FirstRelease['spec']): Promise<string> {
  const add = (file: string, value: unknown): void => {
    writeFileSync(join(dir, file), `${JSON.stringify(value)}\n`, { flag: 'wx' });
    chmodSync(join(dir, file), 0o444);
  };
  mkdirSync(join(dir, metadataDir));
  chmodSync(join(dir, metadataDir), 0o755);
  add(specFile, spec);
  const tree = await hashRelease(dir, 'service');
  const release = { buildHash: tree.hash, version: spec.version, gitCommit: '' };
  add(serviceStampFile, serviceStamp(release, new Date().toISOString()));
  return checkServiceTree(spec.name, dir, tree).buildHash;
}

/** Records the running process as a start of the first release. */
async function inheritProcess({ host, disk, run }: AdoptDeps, guard: SystemdGuard): Promise<void> {
  const unit = await readUnit(guard.systemctl, guard.units.service);
  // An interrupted adoption got this far, and the guard has recorded every start since.
  if (hasGuard(unit, guard.service)) return;
  const { seen, inherited } = adoptedFiles(guard.paths);
  rmSync(seen, { force: true });
  await planAdoptedStart(guard, unit, () => {});
  run(join(host.package, 'service-event'), ['adopted', guard.service]);
  await guard.unit.refresh?.();
  writeTextAtomic(inherited, readTextOrNull(seen) ?? '', disk);
}
