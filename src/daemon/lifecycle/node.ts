/**
 * Runs a node of either role: starts it, and reports its health to the cluster and to its guard (P3). The role's own
 * steps are in voter.ts and worker.ts. cleanup.ts removes incomplete releases, and shutdown.ts stops the node.
 * ../compose/ assembles the parts that parts.ts describes.
 */

import { watchProbation } from '../../agent/node/probation-watch.ts';
import { endProbationViaHelper } from '../../agent/systemd/host-commands.ts';
import type { GrpcServer } from '../../api/server.ts';
import { whenAborted, withSignals } from '../../base/signals.ts';
import { idleCheckMs, isInstalled } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import { readTrial, writeHealthyMarker } from '../../guard/trial/trial-view.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { unhealthyReasons } from '../self-health.ts';
import { createReleaseCleanup } from './cleanup.ts';
import type { LifecycleParts, NodeLifecycle, RoleLifecycle, VoterParts } from './parts.ts';
import { attemptStep, shutDownNode, shutdownStepMs } from './shutdown.ts';
import { createVoterRole } from './voter.ts';
import { createWorkerRole, type WorkerParts } from './worker.ts';

export const createVoterLifecycle = (parts: VoterParts): NodeLifecycle =>
  createLifecycle(parts, createVoterRole(parts));
export const createWorkerLifecycle = (parts: WorkerParts): NodeLifecycle =>
  createLifecycle(parts, createWorkerRole(parts));

function createLifecycle(parts: LifecycleParts, role: RoleLifecycle): NodeLifecycle {
  const { clock, logger } = parts;
  const { base, own, probationMs, diskReserveBytes: reserveBytes } = parts.config;
  const { updateEnded } = role;
  const cleanup = createReleaseCleanup({ base: own, clock, logger, reserveBytes, update: role.runningUpdate });
  let server: GrpcServer | null = null;
  return {
    run: async (signal) => {
      // Start the server first, so that a node that cannot reach its cluster still answers health checks.
      server = await parts.listen();
      parts.notifier.ready();
      void parts.certificates.run(signal);
      const ready = new AbortController();
      const self = monitorOwnHealth(parts, server, signal, ready.signal);
      const end = isInstalled(parts.config) ? { end: endProbationViaHelper({ own, run: hostPaths().run, clock }) } : {};
      const { isHealthy: healthy } = parts;
      void watchProbation({ base, clock, logger, probationMs, updateEnded, healthy, ...end }, signal);
      await cleanup.purge();
      void cleanup.run(signal);
      void parts.verifier.run(signal, role.stepDown);
      const started = role.start(signal, cleanup.hint);
      // The node is healthy now, and must not wait for its next check.
      void Promise.all([started, whenAborted(parts.heartbeat.firstWritten)]).then(() => ready.abort());
      await whenAborted(signal);
      await attemptStep(clock, shutdownStepMs, Promise.all([self, started]));
    },
    shutDown: () => shutDownNode(parts, role, server),
  };
}

/** The shortest interval between checks of the node's own health, in ms. */
const selfCheckMs = 250;

interface Seen {
  healthy: boolean | null;
  trial: string | null;
}

/** Reports health changes to the cluster, and writes the healthy marker for the guard, until `signal` aborts. */
export async function monitorOwnHealth(
  parts: LifecycleParts,
  server: GrpcServer,
  signal: AbortSignal,
  ready: AbortSignal,
): Promise<void> {
  const { logger, clock } = parts;
  const seen: Seen = { healthy: null, trial: null };
  const idleMs = idleCheckMs(parts.config, selfCheckMs);
  let lastError = '';
  while (!signal.aborted) {
    try {
      checkOwnHealth(parts, server, seen);
      lastError = '';
    } catch (thrown) {
      // A disk error must not stop a serving node. The next check retries the write.
      const { message } = asClusterError(thrown);
      if (message !== lastError) logger.warn({ error: message }, "cannot record this node's health");
      lastError = message;
    }
    const isIdle = seen.healthy === true && seen.trial === null;
    if (ready.aborted) await clock.sleep(isIdle ? idleMs : selfCheckMs, signal, 'poll');
    else await withSignals([signal, ready], (wake) => clock.sleep(selfCheckMs, wake));
  }
}

function checkOwnHealth(parts: LifecycleParts, server: GrpcServer, seen: Seen): void {
  const { config, clock, logger, heartbeat, incarnation, release } = parts;
  const reasons = unhealthyReasons(parts.facts());
  const healthy = reasons.length === 0;
  parts.notifier.status(healthy ? 'healthy' : reasons.join('; '));
  const trial = readTrial(config.base)?.release ?? null;
  const changed = healthy !== seen.healthy || trial !== seen.trial;
  if (healthy !== seen.healthy) {
    server.setServing(healthy);
    if (healthy) {
      writeHealthyMarker(config.own, incarnation, release.buildHash, clock);
      logger.info({ incarnation }, 'ready');
      void parts.hooks.afterRestart();
    } else if (seen.healthy !== null) logger.warn({ reasons }, 'unhealthy');
    seen.healthy = healthy;
  }
  // Other nodes read the health only from the record.
  if (changed && heartbeat.written().seq > 0) void heartbeat.touch();
  seen.trial = trial;
}
