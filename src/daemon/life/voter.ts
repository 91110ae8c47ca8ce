/** A voter in its cluster: it is seen, it sees, it may lead, and it hears workers. And all of that back again, in order. */
import { keys } from '../../base/store-keys.ts';
import { keepRaftLeaderHere } from '../../cluster/leadership/keep-raft-leader.ts';
import { ownAnswers } from '../../cluster/own-answers.ts';
import { holdersOf } from '../../members/news.ts';
import { farewellMs, within } from './farewell.ts';
import { followKeys, type Hints } from './hints.ts';
import { joinCluster, startMember } from './join.ts';
import { noteFellows, noteHolders } from './note-holders.ts';
import type { NodeParts, Place } from './parts.ts';

/** Deadline for moving the Raft leader away, in ms. */
const moveAwayMs = 3_000;
/** Time for the workers to switch to other voters, in ms. */
const sendAwayMs = 1_500;

/** The running jobs that the shutdown must stop. */
interface Part {
  hints: Hints;
  stopKeeper(): Promise<void>;
  /** Ends with `ending`. */
  leading: Promise<void>;
}

export function placeOfVoter(parts: NodeParts): Place {
  const { clock, leadership, journal, heartbeat, membership, member } = parts;
  let part: Part | null = null;
  return {
    updateEnded: ownAnswers(parts, parts.config.nodeId).updateEnded,
    async runningUpdate() {
      const record = await journal.current();
      return record === null ? null : { id: record.id, target: record.target.buildHash };
    },
    stepDown: leadership.stepDown,
    async take(signal, onUpdate) {
      void parts.repairReleases(signal);
      // This runs concurrently, because the member waits forever without the other voters.
      const mayParticipate = parts.mayParticipate(signal);
      if (!(await startMember(parts, signal)) || !(await mayParticipate) || signal.aborted) return;
      await joinCluster(parts, signal);
      if (!signal.aborted) part = takePart(parts, onUpdate);
    },
    async handOver() {
      if (member !== null) await within(clock, moveAwayMs, moveRaftLeaderAway(parts));
      await within(clock, farewellMs, Promise.all([part?.stopKeeper(), part?.leading]));
      await within(clock, farewellMs, leadership.resign());
      // Move the workers before their records expire with this lease, so that they never appear offline.
      await within(clock, sendAwayMs, parts.attached.sendAway(sendAwayMs));
    },
    async leave() {
      const silent = [leadership.stop(), membership.stop(), part?.hints.end()];
      await within(clock, farewellMs, Promise.all([...silent, heartbeat.stop({ revoke: true })]));
    },
    async close() {
      await member?.stop();
    },
  };
}

function takePart(parts: NodeParts, onUpdate: () => void): Part {
  const { clock, logger, raft, journal, updater, leadership, config, membership, ending, workerNews } = parts;
  const { own: base, nodeId } = config;
  parts.heartbeat.start();
  membership.onChange(() => {
    const { nodes } = membership.lastView();
    noteHolders({ base, nodeId, logger }, holdersOf(nodes));
    noteFellows({ base, nodeId, logger }, nodes);
  });
  membership.start();
  leadership.start();
  parts.state.notReady = '';
  // React to operator requests and heartbeats at once. Polling covers the changes that no watch reports.
  const hints = followKeys(parts, [keys.update, keys.nodes], (prefix) => {
    if (prefix !== keys.update) return updater.hear();
    updater.wake();
    onUpdate();
    workerNews.hint();
  });
  onUpdate();
  leadership.onChange(() => updater.wake());
  const stopKeeper = keepRaftLeaderHere({
    raft,
    clock,
    logger,
    nodeId,
    mayMoveRaftLeader: async () => parts.member !== null && parts.isHealthy() && (await journal.current()) === null,
  });
  for (const each of [
    parts.backups.run,
    parts.notifications,
    parts.upkeep,
    parts.supersede,
    parts.admission,
    workerNews.run,
    parts.attached.run,
  ])
    void each(ending.signal);
  return { hints, stopKeeper, leading: updater.lead(ending.signal) };
}

/** Stopping the Raft leader blocks writes for seconds; moving it blocks them for milliseconds. */
async function moveRaftLeaderAway({ raft, config, logger }: NodeParts): Promise<void> {
  const { nodeId } = config;
  const peers = await raft.getPeers();
  if (!peers.some((one) => one.nodeId === nodeId && one.isRaftLeader)) return;
  const best = peers
    .filter((one) => one.nodeId !== nodeId && one.kind === 'voter' && one.healthy)
    .sort((one, two) => (two.appliedIndex ?? 0) - (one.appliedIndex ?? 0))[0];
  if (best === undefined) return;
  logger.info({ to: best.nodeId }, 'moving the Raft leader away');
  await raft.moveRaftLeader(best.nodeId);
}
