/** The start of a replica (design/instances.md). No function throws for a disk error. */

import { join } from 'node:path';
import { nodePaths } from '../../../base/paths.ts';
import { isSlot, specOfProcess } from '../../../services/spec.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { whyHeld } from '../data/missing-data.ts';
import { type ProcessRecord, processFile, readProcess, writeRunFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { readSelection } from '../replicas.ts';
import { successionOf } from './recycling.ts';
import { beforeSlotStart } from './slot-start.ts';
import { decrypt, nextRecord, retire, runsNothing, type StartPlan, whyForbidden } from './start-plan.ts';

/**
 * Records a start of the replica with the release and the secrets of `web`, or deletes its record if it must not run.
 * All processes of its previous start have ended. After the start of a slot, call `followSlot`.
 */
export function beforeReplicaStart(deps: ServiceGuardDeps, replica: string): StartPlan {
  if (isSlot(replica)) return beforeSlotStart(deps, replica);
  const previous = readProcess(deps, replica);
  // Those who change the target read the record afterwards. So they see this start, or this start sees their change.
  for (let target = readTarget(deps, replica); ;) {
    const plan = target === null ? retire(deps, replica) : recordReplicaStart(deps, previous, target);
    const latest = readTarget(deps, replica);
    if (JSON.stringify(latest?.replica) === JSON.stringify(target?.replica)) return plan;
    target = latest;
  }
}

function readTarget(deps: ServiceGuardDeps, name: string) {
  const web = readProcess(deps);
  const { spec, wanted } = readSelection(deps, web);
  const replica = wanted.find((one) => one.name === name);
  return web === null || spec === null || replica === undefined ? null : { web, spec, replica };
}

function recordReplicaStart(
  deps: ServiceGuardDeps,
  previous: ProcessRecord | null,
  { web, spec, replica }: NonNullable<ReturnType<typeof readTarget>>,
): StartPlan {
  const { name, series, restartId, singleton } = replica;
  const { release, secrets: revision = '' } = web;
  const trial = openTrial(deps.base);
  const trialId = trial?.id === web.trialId ? trial.id : '';
  if (trial !== null && trialId !== '' && previous?.trialId === trialId && previous.crashes >= trial.bootsMax)
    return runsNothing(release, `${name} has used up its starts, and waits for the rollback`);
  const { secrets, problem } = decrypt(deps, revision);
  const refused = whyForbidden(deps, release) || problem;
  const why = refused || whyHeld(deps, release);
  const whyCode = why === refused ? 'other' : 'missing-data';
  const record = { ...nextRecord(deps, previous, { release, revision, trialId, why, whyCode }), series, restartId };
  writeRunFile(deps, processFile(name), { ...record, ...successionOf(previous, record), singleton });
  // Without a record, another host could be told that the singleton has ended.
  if (singleton && readProcess(deps, name)?.incarnation !== record.incarnation)
    return runsNothing(release, `cannot record the start of ${name}; free up disk space`);
  const dir = join(nodePaths(deps.base).releases, release);
  const run = why === '' ? { dir, spec: specOfProcess(spec, name), port: null, secrets } : null;
  return { incarnation: record.incarnation, release, run, why, notes: [] };
}
