/** A node looks at itself: tells the others when its health changed, and its own guard when it is healthy on trial (P3). */
import { asClusterError } from '../../errors.ts';
import type { GrpcServer } from '../../grpc/server.ts';
import { readTrial, writeHealthyMarker } from '../../trial/trial-view.ts';
import { unhealthyReasons } from '../self-health.ts';
import type { LifeParts } from './parts.ts';

/** Interval between checks of the node's own health, in ms. */
const selfCheckMs = 250;

interface Seen {
  healthy: boolean | null;
  trial: string | null;
}

/** Reports health changes to the cluster, and writes the healthy marker for the guard, until `signal` aborts. */
export async function watchSelf(parts: LifeParts, server: GrpcServer, signal: AbortSignal): Promise<void> {
  const { logger, clock } = parts;
  const seen: Seen = { healthy: null, trial: null };
  let told = '';
  while (!signal.aborted) {
    try {
      lookAtSelf(parts, server, seen);
      told = '';
    } catch (thrown) {
      // A disk error must not stop a serving node. The next check retries the write.
      const { message } = asClusterError(thrown);
      if (message !== told) logger.warn({ error: message }, "cannot record this node's health");
      told = message;
    }
    await clock.sleep(selfCheckMs, signal);
  }
}

function lookAtSelf(parts: LifeParts, server: GrpcServer, seen: Seen): void {
  const { config, clock, logger, heartbeat, incarnation, release } = parts;
  const reasons = unhealthyReasons(parts.facts());
  const healthy = reasons.length === 0;
  parts.notifier.status(healthy ? 'healthy' : reasons.join('; '));
  const trial = readTrial(config.base)?.release ?? null;
  const isNews = healthy !== seen.healthy || trial !== seen.trial;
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
  if (isNews && heartbeat.written().seq > 0) void heartbeat.touch();
  seen.trial = trial;
}
