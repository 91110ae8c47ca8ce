/** Gives a service what its snapshot has beside data and release. Repeating it has no further effect. */

import { asClusterError, isTransient } from '../../../errors.ts';
import type { SealedSecret } from '../../../ports/services.ts';
import type { ServiceSettings, TaskResults } from '../../../ports/snapshots.ts';
import { higherFloor } from '../../../release/floor.ts';
import { saysRestored } from '../../../services/previous-texts.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { amendDefinition } from '../../5-record/amend-definition.ts';
import type { LeaderCertificates } from '../../domains/certificates/certificates.ts';
import { newRecord } from '../../schedules/plan-schedule.ts';
import { scheduleOps } from '../../schedules/record.ts';
import { newestRevision } from '../../secrets/renewal.ts';
import { changeSecrets, pruneSecretsOps, readSecrets, secretsOp } from '../../secrets/sets.ts';
import type { Restoring } from './phases.ts';
import type { Restore } from './state.ts';

const fromSnapshot = ', from a snapshot';

/** A secret has the time of its save. That of the restore would hide that it is older than its replacement. */
const savedAt = ({ source, snapshot }: Restore): string => source?.secretsAt ?? snapshot.at;

/** For an existing service, whose own secrets stay. Throws ClusterError. */
export async function addSecrets(
  deps: GatherDeps,
  definition: Restoring,
  epoch: number,
  secrets: SealedSecret[],
): Promise<void> {
  const { name: service, secrets: committed } = definition;
  const { latest } = definition.restore;
  const before = await readSecrets(deps.store, service, newestRevision(definition));
  const set = secrets.filter(({ name }) => !before.secrets.some((one) => one.name === name));
  if (set.length === 0) return;
  const [revision, at, by] = [deps.clock.randomId(16), savedAt(latest), latest.by + fromSnapshot];
  const ops = [
    secretsOp(service, changeSecrets(before, { set, remove: [] }, { service, revision, by, at, isRestored: true })),
  ];
  // They stay if the restore fails later, so its record names them at once.
  const notes = [...latest.notes, `added the missing secrets ${set.map(({ name }) => name).join(', ')}`];
  await amendDefinition(deps, service, epoch, ({ restore, ...stored }) => {
    if (restore?.latest.task !== latest.task) return null;
    const { generation } = committed ?? latest;
    const changes = {
      secrets: { revision, generation },
      restore: { ...restore, latest: { ...restore.latest, notes } },
    };
    return { definition: { ...stored, ...changes }, ops };
  });
}

/** For a new service. Returns notes. Throws ClusterError. */
export async function takeOver(
  deps: GatherDeps & { certificates: LeaderCertificates },
  definition: Restoring,
  epoch: number,
  { settings, secrets, certificates }: TaskResults['fetch'] & { settings: ServiceSettings },
): Promise<string[]> {
  const { store, clock } = deps;
  const { name: service } = definition;
  const { latest } = definition.restore;
  const { nodeId, generation, task } = latest;
  const [at, by] = [clock.wallIso(), latest.by + fromSnapshot];
  const notes: string[] = [];
  for (const buildHash of settings.blocked)
    await deps
      .journalOf(service)
      .setQuarantine({ buildHash, why: 'failed before the snapshot', at, by, evidence: null });
  // A host must not bring a certificate for a domain that the plan did not show (P9).
  for (const { domain, chain, key } of certificates.filter((one) => settings.domains.includes(one.domain))) {
    await deps.certificates.change({ do: 'import', service, domain, chain, key }, epoch).catch((thrown: unknown) => {
      const { code, message } = asClusterError(thrown);
      if (isTransient(code) || code === 'stale-epoch') throw thrown;
      notes.push(`${domain} gets an automatic certificate instead of your own: ${message}`);
    });
  }

  const before = await readSecrets(store, service, newestRevision(definition));
  const usersOwn = before.secrets
    .filter(({ setBy, isRestored = saysRestored(setBy) }) => !isRestored)
    .map(({ name }) => name);
  if (usersOwn.length > 0) notes.push(`the secrets that were set in this cluster stay: ${usersOwn.join(', ')}`);
  const set = secrets.filter(({ name }) => !usersOwn.includes(name));
  const revision = set.length === 0 ? before.revision : clock.randomId(16);
  const paused = { ...newRecord(generation, Date.parse(at)), paused: true };
  const ops = [...new Set(settings.pausedSchedules)].flatMap((schedule) => scheduleOps({ service, schedule }, paused));
  if (set.length > 0) {
    ops.push(
      secretsOp(
        service,
        changeSecrets(before, { set, remove: [] }, { service, revision, by, at: savedAt(latest), isRestored: true }),
      ),
    );
    ops.push(...(await pruneSecretsOps(store, service, [revision])));
  }
  await amendDefinition(deps, service, epoch, (stored) => {
    if (stored.restore?.latest.task !== task) return null;
    const definition = {
      ...stored,
      generation,
      hosts: { names: [nodeId], roles: [], ...(settings.hosts.byData && { byData: settings.hosts.byData }) },
      ...(revision !== '' && { secrets: { revision, generation } }),
      ...(settings.floor && { floor: higherFloor(stored.floor, settings.floor) }),
    };
    return { definition, ops };
  });
  return notes;
}
