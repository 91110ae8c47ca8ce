/** The journal of one service. Its transactions also maintain the definition, the secrets, builds and blocks. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { keys } from '../../base/store-keys.ts';
import { protocolLimitOf } from '../../cluster/update/features.ts';
import type { UpdateEvent } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { Compare, Store } from '../../ports/store.ts';
import { protocol9Needs, readsAllFields } from '../../release/service-spec.ts';
import { createRolloutJournal, type RolloutJournal } from '../../rollout/journal/journal.ts';
import { parseRunningRecord } from '../../rollout/journal/stored-record.ts';
import type { Companion } from '../../rollout/journal/write-queue.ts';
import { bringsNewFields } from '../2-preflight/format.ts';
import { keepBuilds } from '../builds/stored.ts';
import { claimDomains, moveDomains } from '../domains/claims.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import { definitionOp, readDefinition } from '../model/definition.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { newestRevision } from '../secrets/renewal.ts';
import { pruneSecretsOps } from '../secrets/sets.ts';
import { admitDeployment } from '../snapshots/restore/state.ts';
import { beginRollback } from '../watch/state.ts';
import { definitionAtBegin, definitionAtEnd } from './next-definition.ts';
import { storedForm } from './stored-form.ts';

export type ServiceJournal = RolloutJournal<DeploymentRecord, UpdateEvent>;

const kept = { records: 20, events: 15_000 };
const keptBlocked = 100;

/**
 * With `hasNewFields`, refuses during an update from or to 0.9.0, because any node may end up on that release.
 * `unchanged` holds until another update can have begun. `rebootId` names a running reboot.
 */
export async function checkOwnUpdate(
  store: Store,
  hasNewFields = false,
): Promise<{ refusals: Refusal[]; unchanged: Compare; rebootId?: string }> {
  const kv = await store.get(keys.update);
  if (kv === null) return { refusals: [], unchanged: { key: keys.update, modRevision: 0 } };
  const running = parseRunningRecord(kv.value);
  const { id, kind } = running;
  const seen = `update ${id} involves a build of claudecluster that cannot read the settings of this release`;
  const wanted = `protocol ${protocol9Needs.protocol}`;
  const refused = refusal('update-running', null, seen, wanted, `\`claudecluster updates watch ${id}\``);
  return {
    refusals: hasNewFields && !readsAllFields(protocolLimitOf(running)) ? [refused] : [],
    unchanged: { key: keys.updateRecord(id), modRevision: 0 },
    ...(kind === 'reboot' && { rebootId: id }),
  };
}

export function createServiceJournal(
  { store, clock, selfNodeId, logger }: DeploymentsDeps,
  name: string,
): ServiceJournal {
  const own = keys.journalOf(name);
  const atBegin: Companion<DeploymentRecord> = async (record) => {
    const { action, settings } = record.deployment;
    const [{ definition, unchanged }, update] = await Promise.all([
      readDefinition(store, name),
      checkOwnUpdate(store, bringsNewFields(action, settings)),
    ]);
    const [refused] = update.refusals;
    if (refused !== undefined) throw new ClusterError('update-running', refused.seen, { next: refused.next });
    const marks = [keys.deploying(name), keys.lastDeployment].map((put) => ({ put, value: JSON.stringify(record.id) }));
    const claim = await claimDomains(store, name, definition, record.deployment);
    const builds = settings?.arch === undefined ? { compares: [], ops: [] } : await keepBuilds(store, name);
    const rollback = beginRollback(definition, record);
    const restore = admitDeployment(definition, record.id, record.deployment.restore);
    const next = { ...definitionAtBegin(definition, record), ...restore, ...(rollback && { watch: rollback.watch }) };
    return {
      compares: [unchanged, update.unchanged, ...claim.compares, ...builds.compares],
      ops: [definitionOp(next), ...marks, ...claim.ops, ...builds.ops, ...(rollback?.blocks ?? [])],
    };
  };

  const atEnd: Companion<DeploymentRecord> = async (record) => {
    const { definition, unchanged } = await readDefinition(store, name);
    const ended = definitionAtEnd(definition ?? definitionAtBegin(null, record), record);
    const moves = record.outcome === 'committed' ? record.deployment.moves : [];
    const { definition: next, compares, ops } = await moveDomains(store, ended, moves);
    ops.push(definitionOp(next), { remove: keys.deploying(name) });
    if (record.deployment.action === 'secrets' || next.removedAt !== null)
      ops.push(...(await pruneSecretsOps(store, name, [next.secrets?.revision ?? '', newestRevision(next)])));
    if (next.removedAt !== null && record.kind === 'update') ops.push({ remove: keys.builds(name) });
    if (definition?.snapshots && !next.snapshots) ops.push({ removeAll: keys.snapshotsOf(name) });
    // Every blocked release has failed without the new secrets, which may be all that it lacked.
    const { action, renewsLogin } = record.deployment;
    const hasNewSecrets = action === 'secrets' && !renewsLogin && record.outcome === 'committed';
    if (next.removedAt !== null || hasNewSecrets) ops.push({ removeAll: own.quarantine });
    else if (record.deployment.blocked === true || record.deployment.automatic !== undefined) {
      const blocked = (await journal.quarantined()).sort((one, two) => (one.at < two.at ? 1 : -1));
      ops.push(...blocked.slice(keptBlocked).map(({ buildHash }) => ({ remove: own.quarantined(buildHash) })));
    }
    return { compares: [unchanged, ...compares], ops };
  };

  const journal: ServiceJournal = createRolloutJournal({
    store,
    clock,
    selfNodeId,
    logger,
    keys: own,
    kept,
    noun: 'deployment',
    quarantinedError: ({ version }) =>
      new ClusterError('quarantined', `${name} ${version} has just been blocked`, {
        wanted: 'a release that is not blocked',
        next: `\`claudecluster services show ${name}\` shows the reason; deploy a fixed release, or repeat the command with --again`,
      }),
    encode: storedForm,
    atBegin,
    atEnd,
  });
  return journal;
}
