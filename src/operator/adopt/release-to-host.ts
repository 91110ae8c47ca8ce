/**
 * Undoes an adoption without a restart. The drop-in goes only when the host's code is complete, and the record goes
 * last, so the unit can start at any moment and a repeated command completes an interrupted one.
 */

import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errno, quietly, readTextOrNull, removeDurable, removeStrayTmp } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { siteStamp } from '../../guard/proxy/files.ts';
import { specOf } from '../../guard/service/files.ts';
import { isBarred, readFloor } from '../../guard/service/start/floor.ts';
import { openTrial, readInstalled } from '../../guard/trial/trial-view.ts';
import { removeDirectory } from '../../release/prune.ts';
import { releasePath } from '../../release/store.ts';
import { removeTree } from '../../release/tree.ts';
import { verifyRelease } from '../../release/verify.ts';
import { adoptedNames } from '../../root/adopted/monitor.ts';
import { viewsOf } from '../../root/adopted/view.ts';
import { asOwnerAsync } from '../../root/as-owner.ts';
import { endSite } from '../../root/service/proxy-requests.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { rotationDirOf } from '../../services/readiness-files.ts';
import {
  type AdoptionRecord,
  adoptedFiles,
  dropInOf,
  monitorBeat,
  monitorUnit,
  readAdoption,
  writeAdoption,
} from '../../systemd/adoption-record.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { installedProxy } from '../../systemd/proxy.ts';
import { jobUnit, type ServicePaths, servicePaths } from '../../systemd/service-paths.ts';
import { showUnit } from '../../systemd/systemctl.ts';
import { isLive, readUnit } from '../../systemd/unit-settings.ts';
import { type AdoptDeps, stagingOf, withAdoptionLock } from './adopt.ts';
import { applyChange, backUp, type CodeChange, planRestore } from './restore-code.ts';

export interface ReturnPlan {
  record: AdoptionRecord;
  /** The newest committed release. */
  release: string;
  version: string;
  changes: CodeChange[];
  notes: string[];
}

const queueWaitMs = 60_000;

export const backupsOf = ({ base }: HostPaths): string => join(base, '../../backups/claudecluster-code');

/** Returns null if the service is not adopted on this host. It changes nothing. Throws ClusterError or errno errors. */
export function planReturn(host: HostPaths, name: string): ReturnPlan | null {
  const paths = servicePaths(host, name);
  const { base } = paths;
  const record = readAdoption(base);
  if (record === null) return null;
  if (openTrial(base) !== null) throw busy(name, 'a release is on trial');
  const release = readInstalled(base) ?? record.original;
  const floor = readFloor(base);
  // The host has the adopted code already, or something newer from its package.
  const onHost = release === record.original && existsSync(record.code);
  const changes = onHost ? [] : planRestore(record, releasePath(base, record.original), releasePath(base, release));
  const variables = Object.keys(readEnvFile(adoptedFiles(paths).environment).values).filter(
    (variable) => !variable.startsWith('CLAUDECLUSTER_'),
  );
  const notes = [
    floor !== undefined &&
      (isBarred(base, release)
        ? `This code is below the minimum version ${floor}, and the unit will start it. Upgrade it, or restore the old data first.`
        : `The minimum version ${floor} will no longer be enforced on this host.`),
    variables.length > 0 &&
      `claudecluster sets ${variables.join(', ')}. Set these variables in the unit before its next start.`,
    existsSync(join(rotationDirOf(host.own), 'listen')) &&
      `/ready/${name} will no longer answer 200 on this host. Change the load balancer's check first.`,
    siteStamp(installedProxy(host), name) !== '' &&
      `The proxy of this host will no longer serve the domains of ${name}.`,
    changes.length > 0 &&
      record.program !== '' &&
      `If a package owns ${record.code}, its next upgrade replaces that file again.`,
  ].filter((note) => typeof note === 'string');
  return { record, release, version: specOf(base, release)?.version ?? release.slice(0, 12), changes, notes };
}

function busy(name: string, seen: string): ClusterError {
  const next = `wait for the deployment to end: claudecluster updates watch --service ${name}`;
  return new ClusterError('trial-busy', `cannot return ${name} to the host now`, { seen, next });
}

/** Returns the directory with the replaced and removed files, or '' if there are none. Throws ClusterError. */
export function releaseToHost(deps: AdoptDeps, name: string): Promise<string> {
  const { host, systemctl } = deps;
  const paths = servicePaths(host, name);
  return withAdoptionLock(deps, `returning ${name} to the host`, async () => {
    const record = readAdoption(paths.base);
    let backup = '';
    if (record !== null) {
      backup = restore(deps, paths, await freeze(deps, paths, record));
      await detach(deps, paths, record);
      await removeDirectory(paths.base);
    }
    if (!existsSync(paths.base))
      for (const dir of [`${paths.base}.gone`, stagingOf(host), paths.events, paths.runDir]) await removeTree(dir);
    if (adoptedNames(host).length === 0) {
      await systemctl(['stop', `${monitorUnit}.socket`, `${monitorUnit}.service`]);
      await removeTree(monitorBeat(host));
    }
    return backup;
  });
}

/** Refuses further deployments, and plans with the release that is committed then. */
async function freeze(
  { host, disk, clock, systemctl }: AdoptDeps,
  { name, base }: ServicePaths,
  record: AdoptionRecord,
): Promise<ReturnPlan> {
  const works = async (unit: string): Promise<boolean> => (await showUnit(systemctl, unit, ['Job'])).Job !== '';
  writeAdoption(base, { ...record, phase: 'releasing' }, disk);
  try {
    const until = clock.nowMs() + queueWaitMs;
    while (await works(`claudecluster-queue@${name}.service`)) {
      if (clock.nowMs() > until) throw busy(name, 'a request of the leader is in progress');
      await clock.sleep(200);
    }
    if (await works(jobUnit(name))) throw busy(name, 'its releaseCommand or afterCommand is running');
    const plan = planReturn(host, name) as ReturnPlan;
    if (plan.changes.length > 0) await verifyRelease(base, plan.release);
    return plan;
  } catch (thrown) {
    writeAdoption(base, record, disk);
    throw thrown;
  }
}

function restore(
  { host, clock, run }: AdoptDeps,
  { name, base }: ServicePaths,
  { record, release, changes }: ReturnPlan,
): string {
  const sync = (path: string): void => run('sync', ['--file-system', '--', path]);
  let backup = '';
  if (changes.some(({ action }) => action !== 'add')) {
    mkdirSync(backupsOf(host), { recursive: true, mode: 0o700 });
    backup = mkdtempSync(join(backupsOf(host), `${name}-${clock.wallIso().slice(0, 10)}-`));
    backUp(changes, backup);
    sync(backup);
  }
  mkdirSync(record.program === '' ? record.code : dirname(record.code), { recursive: true });
  for (const change of changes) applyChange(change, releasePath(base, release));
  // An interrupted run may have left changes that are not durable yet.
  sync(record.code);
  return backup;
}

async function detach(deps: AdoptDeps, paths: ServicePaths, record: AdoptionRecord): Promise<void> {
  const { host, disk, systemctl, run } = deps;
  const dropIn = dropInOf(host, record.unit);
  removeDurable(dropIn, disk);
  quietly(() => {
    removeStrayTmp(dirname(dropIn));
    rmdirSync(dirname(dropIn));
  });
  for (const dir of [paths.jobDropIns, paths.checkDropIns]) await removeTree(dir);
  await systemctl(['daemon-reload']);
  await endSite(host, paths.name, systemctl);
  run(join(host.package, 'service-units'), ['close', paths.name]);
  await keepViewsUntilStop(deps, paths, record.unit);
  quietly(() => rmSync(paths.jobOutput));
  for (const dir of [dirname(paths.jobOutput), dirname(dirname(paths.jobOutput))]) quietly(() => rmdirSync(dir));
  await asOwnerAsync(statSync(host.own), async () => {
    for (const dir of [paths.inbox, paths.requests]) await removeTree(dir).catch(() => {});
  });
}

/** The running process still has its view mounted, and may load more files from it, even after `apt purge`. */
async function keepViewsUntilStop(
  { host, clock, disk, systemctl, run }: AdoptDeps,
  paths: ServicePaths,
  id: string,
): Promise<void> {
  const unit = await readUnit(systemctl, id);
  const usesView = isLive(unit) && unit.InvocationID !== readTextOrNull(adoptedFiles(paths).inherited);
  if (!usesView || !existsSync(viewsOf(paths.base))) return;
  const label = `released-${paths.name}-${clock.randomId(4)}`;
  const moveTo = (dir: string): string => {
    // Its former parent kept other users out.
    chmodSync(viewsOf(paths.base), 0o700);
    disk.rename(viewsOf(paths.base), dir);
    return dir;
  };
  let dir: string;
  try {
    dir = moveTo(`${host.base}-${label}`);
  } catch (thrown) {
    if (errno(thrown) !== 'EXDEV') throw thrown;
    dir = moveTo(join(host.base, label));
  }
  // After a crash of the host, the package's tmpfiles.d deletes the directory instead.
  const settings = [`PartOf=${id}`, `Before=${id}`, `ConditionPathExists=${dir}`, `ExecStop=rm -rf ${dir}`];
  const flags = [
    '--quiet',
    '--remain-after-exit',
    `--unit=claudecluster-${label}`,
    `--description=Files of the running ${id}`,
  ];
  run('systemd-run', [...flags, ...settings.map((one) => `--property=${one}`), 'true']);
}
