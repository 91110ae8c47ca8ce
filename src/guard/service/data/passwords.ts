/**
 * Replaces the passwords of a service's databases (design/snapshots.md). The old ones stay valid until every program that
 * has them has ended, and `old-passwords.json` names those. A boot ends them all, so nothing of this is on the disk.
 */
import { existsSync, rmSync } from 'node:fs';
import { writeJsonAtomic } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import { type PasswordHolder, passwordHolders } from '../../../ports/services.ts';
import {
  type DatabaseAccess,
  type DatabaseRunner,
  newPassword,
  passwordsMax,
  passwordsOf,
} from '../../../services/database-access.ts';
import { type Engine, engines, usedEngines } from '../../../services/databases.ts';
import { readEnvFile } from '../../../services/env-file.ts';
import { openRevision } from '../../../services/secrets/revisions.ts';
import { unfinishedTasks } from '../../snapshots/marks.ts';
import { readRecord, runFile, specOf } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';
import { recordedReplicas } from '../replicas.ts';
import { unfinishedJob } from '../requests/jobs.ts';
import { runsWithPasswords } from '../requests/runs.ts';
import { recordedSlots } from '../slots/slots.ts';
import { releaseOfData } from './unstarted.ts';

interface Database {
  engine: Engine;
  runner: DatabaseRunner;
  access: DatabaseAccess;
}

const recordFile = (files: InstanceFiles): string => runFile(files, 'old-passwords.json');

/** The ids of all that runs, or is about to. The guard records a start before the process reads its passwords. */
function listPrograms(files: InstanceFiles): Record<PasswordHolder, string[]> {
  const processes = [undefined, ...recordedSlots(files), ...recordedReplicas(files)].flatMap((name) => {
    const record = readRecord(files, name);
    // A `web` in a slot has its own record.
    const isInSlot = name === undefined && record?.slot !== undefined;
    return record?.state === 'running' && !isInSlot ? record.incarnation : [];
  });
  const commands = runsWithPasswords(files).concat(unfinishedJob(files)?.id ?? []);
  return { processes, commands, snapshots: unfinishedTasks(files).map(({ id }) => id) };
}

/** Returns what still has the old passwords, or null if the databases accept none. Throws errno errors. */
export function findHolders(files: InstanceFiles): PasswordHolder[] | null {
  // The daemon asks in each round, and a missing file costs less this way than as an error.
  if (!existsSync(recordFile(files))) return null;
  const { ids } = readFields(recordFile(files));
  const running = listPrograms(files);
  return passwordHolders.filter((kind) => Array.isArray(ids) && running[kind].some((id) => ids.includes(id)));
}

function recordHolders(deps: ServiceGuardDeps): void {
  writeJsonAtomic(recordFile(deps), { ids: Object.values(listPrograms(deps)).flat() }, deps.disk);
}

/** A database that the release does not use counts too while it runs. */
async function startDatabases(deps: ServiceGuardDeps): Promise<Database[]> {
  const { base, state, service, unit } = deps;
  const spec = specOf(base, releaseOfData(base).release);
  const used = state === undefined || spec === null ? [] : usedEngines({ base, state }, spec);
  const databases: Database[] = [];
  for (const engine of engines) {
    const runner = unit.databases?.[engine.kind];
    if (used.includes(engine)) await runner?.start();
    const access = runner?.access();
    if (runner !== undefined && access !== undefined) databases.push({ engine, runner, access });
    else if (used.includes(engine)) {
      const next = `see \`claudecluster services show ${service}\``;
      throw new ClusterError('refused', `the ${engine.noun} of ${service} has no TCP port`, { next });
    }
  }
  if (databases.length > 0) return databases;
  throw new ClusterError('refused', `${service} has no database on this host`, { next: 'deploy it first' });
}

/** A copy would pass the restart, and fail as soon as the old password is refused. */
function requireNoCopy(deps: ServiceGuardDeps, { engine, access }: Database): void {
  const { release, secrets } = releaseOfData(deps.base);
  const spec = specOf(deps.base, release);
  if (spec === null) return;
  const { values } = readEnvFile(deps.unit.facts(spec).envFile);
  const variables = Object.entries({ ...spec.env, ...spec.expand, ...values, ...openRevision(deps, secrets) });
  const names = variables.flatMap(([name, value]) =>
    passwordsOf(access).some((one) => value.includes(one)) ? name : [],
  );
  if (names.length === 0) return;
  throw new ClusterError('refused', `a variable of ${deps.service} has a copy of the password of its ${engine.noun}`, {
    seen: names.join(', '),
    next: `set it under \`env\` with \`expand\`, as in \`${names[0]}: {expand: $${engine.urlVariable}}\`, deploy, and remove any secret or line of the environment file with that name`,
  });
}

function requireRoom({ service }: ServiceGuardDeps, { access }: Database): void {
  if (passwordsOf(access).length < passwordsMax) return;
  throw new ClusterError('refused', `${service} still uses the passwords from before ${passwordsMax - 1} attempts`, {
    next: `run \`claudecluster restart ${service}\` first`,
  });
}

/**
 * Gives each database a further password, which the programs get from their next start on. Throws ClusterError or errno
 * errors.
 */
export async function addPasswords(deps: ServiceGuardDeps): Promise<void> {
  const databases = (await startDatabases(deps)).map((one) => ({ ...one, added: newPassword() }));
  for (const database of databases) {
    requireNoCopy(deps, database);
    requireRoom(deps, database);
  }
  // No program may get a password before all databases accept theirs.
  try {
    for (const { runner, access, added } of databases)
      await runner.changeAccess({ ...access, alsoAccepted: [...(access.alsoAccepted ?? []), added] });
    recordHolders(deps);
  } catch (thrown) {
    for (const { runner, access } of databases) await runner.changeAccess(access).catch(() => {});
    throw thrown;
  }
  try {
    for (const { runner, access, added } of databases)
      await runner.changeAccess({ port: access.port, password: added, alsoAccepted: passwordsOf(access) });
  } finally {
    // A process may have started meanwhile.
    recordHolders(deps);
  }
}

/** Does nothing while a program has the old passwords. Throws ClusterError or errno errors. */
export async function withdrawOldPasswords(deps: ServiceGuardDeps): Promise<void> {
  if (findHolders(deps)?.length !== 0) return;
  for (const runner of Object.values(deps.unit.databases ?? {})) {
    const access = runner.access();
    if (access !== undefined) await runner.changeAccess({ port: access.port, password: access.password });
  }
  rmSync(recordFile(deps), { force: true });
}
