/** Connects the guard of a service to its adopted unit, in place of the package's own. It runs as root. */

import { join } from 'node:path';
import { writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { isStopped, readProcess, specOf } from '../../guard/service/files.ts';
import type { JobPlan } from '../../guard/service/ports.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import { afterJob, neverRan } from '../../guard/service/requests/jobs.ts';
import { tryRouting } from '../../guard/service/slots/traffic.ts';
import { openForApplication } from '../../guard/service/start/registry-logins.ts';
import type { StartPlan } from '../../guard/service/start/start.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { diskError } from '../../release/disk-space.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import {
  type AdoptionRecord,
  adoptedFiles,
  adoptedStartUnit,
  readAdoption,
  withUnitVariables,
} from '../../systemd/adoption-record.ts';
import { writeMasks } from '../../systemd/credentials.ts';
import { eventFile } from '../../systemd/events.ts';
import type { RootLog } from '../../systemd/program-ports.ts';
import { isLive, readUnit, type UnitSettings } from '../../systemd/unit-settings.ts';
import { planStart, refresh, restart, type SystemdGuard } from '../service/unit.ts';
import { type Bypass, checkSettings } from './bypass.ts';
import { followUnit } from './follow.ts';
import { prepareChecks, prepareJob, whyNoJobs } from './jobs.ts';
import { addedVariables, noteVariables, writeVariables } from './variables.ts';
import { ensureView, isKept, pruneViews, renewViews } from './view.ts';

/** How long the guard waits for a unit that is ending on its own. */
const endingMs = 5_000;

/** Returns `packaged` itself unless the service is adopted. Throws like `readAdoption`. */
export function withAdoption(packaged: SystemdGuard): SystemdGuard {
  const { base, paths, service, releases, unit } = packaged;
  const record = readAdoption(base);
  if (record === null) return packaged;
  const startJob = async (job: JobPlan): Promise<void> => {
    try {
      await prepareJob(guard, record, await admitRelease(guard, record, job.release), job);
    } catch (thrown) {
      return afterJob(guard, job.id, neverRan(thrown));
    }
    await unit.jobs?.start(job);
  };
  const guard: SystemdGuard = {
    ...packaged,
    units: { service: record.unit, start: adoptedStartUnit(service) },
    follow: () => followUnit(guard),
    readOnlyReleases: !record.asRoot,
    releases: {
      ...releases,
      import: (hash) => releases.import(hash).then(() => renewViews(base, record)),
      prune: (protect) => releases.prune([...protect, record.original]).then(() => pruneViews(base)),
    },
    unit: {
      ...unit,
      async restart(isDone) {
        // An earlier crash must not be recorded as the stop that we request now.
        await followUnit(guard).catch(() => null);
        await openSockets(guard, record);
        await restart(guard, isDone);
      },
      refresh: () => refreshAdopted(guard, record),
      // The unit has no launcher that could fail its start.
      isPortTaken: () => false,
      facts: (spec) => withUnitVariables(paths, unit.facts(spec)),
      ...(unit.jobs && { jobs: { ...unit.jobs, start: startJob } }),
    },
  };
  return guard;
}

/** `claudecluster stop` closes the sockets, and so does systemd after many failed starts. */
async function openSockets({ base, systemctl }: SystemdGuard, { sockets }: AdoptionRecord): Promise<void> {
  if (sockets.length === 0 || isStopped(base)) return;
  for (const verb of ['reset-failed', 'start']) await systemctl([verb, ...sockets]).catch(() => '');
}

async function refreshAdopted(guard: SystemdGuard, record: AdoptionRecord): Promise<void> {
  const before = readProcess(guard);
  const unit = await followUnit(guard);
  await refresh(guard);
  // With Restart=no, a crashed trial would wait for its deadline. Each start runs the guard, which counts it.
  const latest = readProcess(guard);
  const crashed = latest?.state === 'exited' && latest.incarnation === before?.incarnation;
  const staysDown = unit.Job === '' && ['failed', 'dead'].includes(unit.SubState);
  if (crashed && staysDown && latest.trialId === openTrial(guard.base)?.id)
    await guard.systemctl(['start', '--no-block', record.unit]);
}

/** Runs before each start of the unit. `service-event adopted` then applies the plan. */
export async function prepareAdoptedStart(guard: SystemdGuard, log: RootLog): Promise<void> {
  const record = readAdoption(guard.base);
  if (record === null) return;
  const until = guard.clock.nowMs() + endingMs;
  let unit = await followUnit(guard);
  while (unit.ActiveState === 'deactivating' && guard.clock.nowMs() < until) {
    await guard.clock.sleep(100);
    unit = await followUnit(guard);
  }
  // `systemctl start` runs the guard even if the unit is running.
  if (isLive(unit)) return;
  const { run } = await planAdoptedStart(guard, unit, log);
  await tryRouting(guard);
  // A skipped start would keep the result of the stop, such as exit code 143.
  if (run === null && unit.ActiveState === 'failed')
    await guard.systemctl(['reset-failed', record.unit]).catch(() => '');
  // Otherwise each connection would try another start.
  if (run === null && record.sockets.length > 0) await guard.systemctl(['stop', '--no-block', ...record.sockets]);
}

/** Runs the guard, and writes the variables of the selected release. */
export function planAdoptedStart(guard: SystemdGuard, unit: UnitSettings, log: RootLog): Promise<StartPlan> {
  const { paths, disk } = guard;
  writeTextAtomic(eventFile(paths.events, 'unit'), `${guard.units.service}\n`, disk);
  noteVariables(guard, unit);
  return planStart(guard, log, ({ release, run }) => {
    writeMasks(guard);
    const variables = run === null ? {} : addedVariables(paths, unit, { ...run, release });
    writeVariables(adoptedFiles(paths).environment, variables);
  });
}

/** Checks a request of the daemon against the adoption, and prepares it. Throws ClusterError. */
export async function admitRequest(guard: SystemdGuard, request: QueueRequest): Promise<void> {
  const { base, service } = guard;
  const record = readAdoption(base);
  const release = request.verb === 'activate' || request.verb === 'start-job' ? request.release : null;
  if (record === null) {
    const unit = release === null ? undefined : specOf(base, release)?.unit;
    if (unit === undefined) return;
    const next = `on that host, run claudecluster services adopt ${unit} --name ${service}`;
    throw new ClusterError('refused', `this host has not adopted ${unit}`, { next });
  }
  if (request.verb === 'remove' || release === emptyRelease) {
    const next = `on that host, run claudecluster services release-to-host ${service}`;
    throw new ClusterError('refused', `${service} runs under the host's own ${record.unit}`, { next });
  }
  // The leader sends a site again as soon as a host lacks it. Nothing would report or remove that one.
  if (request.verb === 'site' && record.phase === 'releasing') {
    const next = `on that host, complete claudecluster services release-to-host ${service}`;
    throw new ClusterError('refused', `${service} is being returned to the host`, { next });
  }
  if (request.verb === 'activate') await admitRelease(guard, record, request.release);
  if (request.verb === 'start-job') noteVariables(guard, await readUnit(guard.systemctl, record.unit));
}

/** Lets the `quorum` commands of a release run with the secrets of the unit's process. Throws like `prepareJob`. */
export async function prepareAdoptedChecks(guard: SystemdGuard, release: string): Promise<void> {
  const record = readAdoption(guard.base);
  const spec = specOf(guard.base, release);
  if (record === null || record.phase === 'releasing' || spec?.quorum === undefined)
    throw new ClusterError('refused', `${guard.service} has no adopted unit with \`quorum\` on this host`);
  const unit = await admitRelease(guard, record, release);
  const secrets = openForApplication(guard, readProcess(guard)?.secrets ?? '');
  await prepareChecks(guard, record, unit, { release, dir: releasePath(guard.base, release), spec, secrets });
}

async function admitRelease(guard: SystemdGuard, record: AdoptionRecord, release: string): Promise<UnitSettings> {
  const { base, paths } = guard;
  const unit = await readUnit(guard.systemctl, record.unit);
  const spec = readSpec(join(nodePaths(base).releases, release));
  const problem = checkSettings(paths, record, unit) ?? checkSpec(spec, record, unit);
  if (problem !== null) throw new ClusterError('refused', problem.seen, { next: problem.next });
  await ensureView(base, record, release).catch((thrown: unknown) => {
    throw diskError(thrown, `preparing the release for ${record.unit}`);
  });
  return unit;
}

function checkSpec(spec: ServiceSpec | null, record: AdoptionRecord, unit: UnitSettings): Bypass | null {
  if (spec?.unit !== record.unit)
    return {
      seen: `the release is not for ${record.unit}`,
      next: `write \`unit: ${record.unit}\` in claudecluster.yaml`,
    };
  const path = spec.data?.find((one) => !isKept(record, one));
  if (path !== undefined) {
    const next = `on that host, run claudecluster services release-to-host ${spec.name}, then adopt again with --keep ${path}`;
    return { seen: `the data directory ${path} was not kept at the adoption`, next };
  }
  if ((spec.releaseCommand ?? spec.afterCommand ?? spec.quorum) === undefined || whyNoJobs(unit) === '') return null;
  const seen = `releaseCommand, afterCommand and quorum cannot run for a unit with ${whyNoJobs(unit)}`;
  return { seen, next: 'remove them from claudecluster.yaml, and run the commands yourself' };
}
