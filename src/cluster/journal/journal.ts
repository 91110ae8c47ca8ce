/** The journal of updates. Its transactions also maintain the cluster's release, the agreed protocol and the voter hold. */

import { type Refusal, refusedBy } from '../../base/refusal.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { Store } from '../../ports/store.ts';
import { readsAllFields } from '../../release/service-spec.ts';
import { createRolloutJournal, type RolloutJournal } from '../../rollout/journal/journal.ts';
import type { QuarantineEntry } from '../../rollout/journal/quarantine.ts';
import type { Companion } from '../../rollout/journal/write-queue.ts';
import { readCaProgress } from '../members/ca-steps.ts';
import { lastRebootOps } from '../reboot/last.ts';
import type { UpdateEvent, UpdateRecord } from '../update/record.ts';
import { holdForUnfinishedTrial, readVoterHold, type VoterHold, voterHoldError } from '../voter-hold.ts';
import { agreeOn, lowerAgreed } from './agreed-protocol.ts';
import { type CommittedRelease, readCommittedRelease, releaseOps } from './committed-release.ts';
import { handleProbationRollback, markHandled, type ProbationRollback } from './probation-rollbacks.ts';
import { refuseServiceFormats } from './service-formats.ts';

export interface Journal extends RolloutJournal<UpdateRecord, UpdateEvent> {
  committedRelease(): Promise<CommittedRelease | null>;
  /** Returns the voter hold. No update begins while it exists (P1). */
  voterHold(): Promise<VoterHold | null>;
  /** Returns the step of the running CA rotation, or null. No update begins during a rotation. */
  caStep(): Promise<string | null>;
  /** For an update to a release that cannot read the new fields of services (service-formats.ts). */
  refuseFormats(target: VersionInfo, nodes: NodeInfo[]): Promise<Refusal[]>;
  /** Raises the agreed protocol as the leader of `epoch`, unless an update is running (agreed-protocol.ts). */
  agree(protocol: number, epoch: number): Promise<boolean>;
  /** Handles a probation rollback once, as the leader of `epoch`. Throws 'stale-epoch' if the leader has changed. */
  handleProbationRollback(rollback: ProbationRollback, entry: QuarantineEntry, epoch: number): Promise<void>;
}

/** An update of 1,000 nodes has 12,000 events. */
const keptEvents = 100_000;

/** @param keep number of ended updates whose record is kept */
export function createJournal(store: Store, clock: Clock, selfNodeId: string, logger: Logger, keep = 50): Journal {
  const journal = createRolloutJournal<UpdateRecord, UpdateEvent>({
    store,
    clock,
    selfNodeId,
    logger,
    keys,
    kept: { records: keep, events: keptEvents },
    noun: 'update',
    quarantinedError,
    async atBegin(record) {
      const { compares, ops } = await beginUpdate(store, clock, record);
      // A voter may have taken the hold since preflight, and only one voter may be out of service (P1).
      return {
        compares: [{ key: keys.voterHold, modRevision: 0 }, ...compares],
        ops: [...ops, ...lastRebootOps(record)],
      };
    },
    async explainConflict() {
      const held = await readVoterHold(store);
      if (held !== null) throw voterHoldError(held);
    },
    atEnd: async (record) => ({
      compares: [],
      ops: [...(await releaseOps(store, clock, record)), ...holdForUnfinishedTrial(record), ...lastRebootOps(record)],
    }),
    atQuarantine: markHandled,
  });
  return {
    ...journal,
    committedRelease: () => readCommittedRelease(store),
    voterHold: () => readVoterHold(store),
    caStep: async () => {
      const progress = await readCaProgress(store);
      return progress === null || progress.step === 'done' ? null : progress.step;
    },
    refuseFormats: (target, nodes) => refuseServiceFormats(store, target, nodes),
    agree: async (protocol, epoch) => agreeOn(store, clock, protocol, await journal.fence(epoch)),
    handleProbationRollback: (rollback, entry, epoch) =>
      handleProbationRollback(store, () => journal.fence(epoch), rollback, entry),
  };
}

/** Lowers the agreed protocol, and excludes deployments if the target could not read them (P11). */
async function beginUpdate(store: Store, clock: Clock, record: UpdateRecord): ReturnType<Companion<UpdateRecord>> {
  const agreed = await lowerAgreed(store, clock, record.protocol ?? 0);
  // A reboot changes no release, and the protocol of its target is only that of its record.
  if (record.kind === 'reboot' || readsAllFields(record.target.protocol.max)) return agreed;
  const last = await store.get(keys.lastDeployment);
  // A deployment may have begun since preflight.
  const refusals = last === null ? [] : await refuseServiceFormats(store, record.target, []);
  if (refusals.length > 0) throw refusedBy({ refusals });
  return {
    ...agreed,
    compares: [...agreed.compares, { key: keys.lastDeployment, modRevision: last?.modRevision ?? 0 }],
  };
}

function quarantinedError({ buildHash }: ReleaseRef): ClusterError {
  return new ClusterError('quarantined', `${buildHash.slice(0, 12)} has just been quarantined`, {
    wanted: 'a release that is not quarantined',
    next: `\`claudecluster releases list\` shows the reason; update to a fixed release, or run \`claudecluster releases unquarantine ${buildHash}\``,
  });
}
