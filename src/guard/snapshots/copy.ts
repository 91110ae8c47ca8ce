/** Runs releases on a copy of the data: the environment that tests and rehearsals share, and the task 'rehearse'. */

import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { isCount, isRecord } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { Findings, RehearsalOrder, RehearsalResult } from '../../ports/rehearsal.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { imageSettingsOf } from '../../release/image-settings.ts';
import { emptyRelease, readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { linkData } from '../../services/data.ts';
import { type Accesses, type DatabaseAccess, newPassword } from '../../services/database-access.ts';
import {
  byKind,
  type DatabaseKind,
  type Engine,
  enginesIn,
  enginesOf,
  fieldsFor,
  postgres,
} from '../../services/databases.ts';
import { readEnvFile } from '../../services/env-file.ts';
import {
  type EnvironmentInput,
  memberVariables,
  serviceEnvironment,
  type Variables,
} from '../../services/environment.ts';
import { type NetworkPlan, planNetwork } from '../../services/network.ts';
import { hasDatabase } from '../../services/postgres.ts';
import { isDumps } from '../../services/snapshots/format.ts';
import type { RehearsedRelease } from '../../services/snapshots/steps.ts';
import { hasPort, specOfProcess } from '../../services/spec.ts';
import { ensureCopy } from '../../services/writable.ts';
import { requireData } from '../service/data/missing-data.ts';
import { hasBaseline } from '../service/data/query-baseline.ts';
import { readRevisions } from '../service/files.ts';
import { findLostLayer } from '../service/releases/lost-layers.ts';
import { findOldProcess } from '../service/slots/old-process.ts';
import { readBeside } from '../service/slots/slots.ts';
import { openForApplication } from '../service/start/registry-logins.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';
import { createState } from './aside.ts';
import { excludedPaths } from './excluded.ts';
import { findLinkedFiles } from './linked-files.ts';
import { writeMark } from './marks.ts';
import { type Conductor, checked, isTexts, partOf, spareBytesOf, step, workDir } from './step.ts';

/** For a release whose port the host assigns. All ports are free in the network namespace of a copy. */
const copyPort = 20_000;
const findingsBytesMax = 256 * 1024;

export function accessToCopy(specs: ServiceSpec[]): Record<DatabaseKind, DatabaseAccess> {
  let port = copyPort;
  return byKind(() => {
    do port += 1;
    while (specs.some((spec) => spec.port === port || spec.network?.port === port));
    return { port, password: newPassword() };
  });
}

export const accessOnly = (access: Accesses, wanted: Engine[]): Accesses =>
  Object.fromEntries(wanted.map(({ kind }) => [kind, access[kind]]));

/** `secrets` includes the environment file. Without `port`, it is the environment of `web`. */
export function environmentOnCopy(
  { base, variables }: Conductor,
  input: Omit<EnvironmentInput, 'envFile' | 'host' | 'port'> & { present: Engine[]; port?: number | null },
): Variables {
  const { spec, secrets, present, port = hasPort(spec) ? (spec.port ?? copyPort) : null } = input;
  // A release without the line may use the database of an earlier one.
  const ours = present.filter(({ urlVariable }) => !(urlVariable in { ...spec.env, ...spec.expand, ...secrets }));
  const given = { envFile: '', host: { ...variables, ...memberVariables(base) }, port };
  return serviceEnvironment({ ...input, ...given, spec: { ...spec, ...fieldsFor(ours) } });
}

/** The network of `web` on a copy, or with `isJob` that of the migration. */
export function networkOnCopy(
  run: Conductor,
  spec: ServiceSpec,
  access: Accesses,
  isJob = false,
): NetworkPlan | undefined {
  const door = isJob || !hasPort(spec) ? null : copyPort;
  return planNetwork(spec, { keeper: run.keeper(), access, door, reach: 'copy' });
}

function specOf({ base, service }: Conductor, release: string): ServiceSpec {
  const spec = readSpec(releasePath(base, release));
  const lacking = findLostLayer(base, release);
  if (lacking !== undefined) {
    const detail = { seen: `${lacking} is missing`, next: 'deploy that release again, which repairs it' };
    throw new ClusterError('verify-failed', `release ${release.slice(0, 12)} of ${service} is damaged`, detail);
  }
  if (spec?.name === service && spec.unit === undefined) return spec;
  throw new ClusterError('not-found', `this host does not have release ${release.slice(0, 12)} of ${service}`);
}

function refuseExternal({ env }: RehearsedRelease, { password }: DatabaseAccess): void {
  const { urlVariable } = postgres;
  const url = env[urlVariable] ?? '';
  const scheme = /^([\w+:-]+):\/\//.exec(url)?.[1];
  if (scheme === undefined || /sqlite|spatialite|duckdb|file/i.test(scheme) || url.includes(password)) return;
  throw new ClusterError('refused', `${urlVariable} names an external database, which cannot be rehearsed`, {
    next: 'remove `rehearse`, or move the data to `database: postgres` with `claudecluster database import`',
  });
}

/** The leader checks the fields. */
const isFindings = (value: unknown): value is Findings =>
  isRecord(value) && JSON.stringify(value).length <= findingsBytesMax;

const pollMs = 100;
/** The daemon requests the baseline of the queries when it sees the exit. */
const baselineWaitMs = 5_000;

/** The migration will wait for the old process of the last deployment, so the copy needs its last writes too. */
async function waitForOldProcess(run: Conductor): Promise<void> {
  const { base, clock, signal } = run;
  const isStopping = (): boolean => findOldProcess(run, readBeside(run), clock.nowMs())?.state === 'stopping';
  if (!isStopping()) return;
  run.onProgress({ step: 'waiting for the old process to exit' });
  while (isStopping() && !signal.aborted) await clock.sleep(pollMs, signal);
  if (!hasDatabase(run.state)) return;
  const untilMs = clock.nowMs() + baselineWaitMs;
  while (!hasBaseline(base, readInstalled(base) ?? '') && clock.nowMs() < untilMs && !signal.aborted)
    await clock.sleep(pollMs, signal);
}

export async function rehearse(run: Conductor, task: RehearsalOrder): Promise<RehearsalResult> {
  const { base, state, hostNetwork } = run;
  const { release, domains } = task;
  writeMark(run, run.id, { release });
  await waitForOldProcess(run);
  const from = openTrial(base)?.knownGood ?? readInstalled(base) ?? emptyRelease;
  const [oldSpec, spec] = [specOf(run, from), specOf(run, release)];
  // With this name, the package can delete the copy of a conductor that was killed.
  const copy = workDir(run, run.id);
  const access = accessToCopy([oldSpec, spec]);
  createState(run);
  const present = enginesIn(state);
  // The dump leaves Redis out, so the copy gets an empty one.
  const databases = accessOnly(access, [...present, ...enginesOf(oldSpec), ...enginesOf(spec)]);
  const prepare = (
    hash: string,
    own: ServiceSpec,
    revision: string,
    ofJob?: { port: number | null },
  ): RehearsedRelease => {
    const secrets = openForApplication(run, revision);
    run.hide(Object.values(secrets));
    const dir = releasePath(base, hash);
    const where = { dir, image: imageSettingsOf(own, dir), state: join(copy, 'state'), present };
    const given = { access, secrets: { ...readEnvFile(run.envFile).values, ...secrets }, ...ofJob };
    const env = environmentOnCopy(run, { spec: own, release: hash, ...where, ...given });
    return { dir, spec: own, env, network: networkOnCopy(run, own, databases, ofJob !== undefined) };
  };
  const running = prepare(from, specOfProcess(oldSpec), readRevisions(base).committed);
  const next = prepare(release, specOfProcess(spec), task.secrets);
  const migration = prepare(release, spec, task.secrets, { port: spec.port });
  refuseExternal(migration, access.postgres);

  requireData(run, from);
  if (spec.data !== undefined) linkData(base, state);
  for (const hash of [from, release]) await ensureCopy(base, hash, 'writable', copy);
  if (hasDatabase(state)) await run.databases.postgres.start();
  // The manifest's command for dumps would write to the live data.
  const exclude = excludedPaths(spec, imageSettingsOf(spec, next.dir));
  const dumping = { ...oldSpec, data: [...(oldSpec.data ?? []), ...(spec.data ?? [])], snapshots: { exclude } };
  const dirs = { state, release: running.dir, dumps: workDir(run, `${run.id}/dumps`) };
  const copying = { copyUpToBytes: await spareBytesOf(run), ...(hasBaseline(base, from) && { queriesOf: from }) };
  const follow = (await findLinkedFiles(run, dumping)).map(({ path }) => path);
  const dumped = await step(run, 'dump', { spec: dumping, env: {}, follow, ...copying }, dirs);
  renameSync(partOf(run, dirs.dumps, 'state'), join(copy, 'state'));
  const dumps = checked('dump', dumped.dumps, isDumps);

  const order = { running, next, migration, dumps, domains, hostNetwork, databases, liveState: state };
  const { findings, logs } = await step(run, 'rehearse', order, { copy });
  const output = checked('rehearse', logs, Array.isArray)
    .slice(0, 5)
    .flatMap((log) => {
      const lines = checked('rehearse', log?.lines, isTexts).slice(-30).map(run.mask);
      const [hash, { version }] = log.release === 'new' ? [release, spec] : [from, oldSpec];
      if (lines.length > 0) run.logRehearsal?.({ release: hash, version }, lines);
      return log.failed === true ? lines.map((line) => `${version} | ${line}`) : [];
    });
  const bytes = checked('dump', dumped.bytes, isCount);
  return { ...checked('rehearse', findings, isFindings), release, from, bytes, output };
}
