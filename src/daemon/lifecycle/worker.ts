/** The lifecycle of a worker. It reports to a voter and gets the cluster state from it. It never leads. */

import type { HeartbeatLoop } from '../../cluster/members/heartbeat.ts';
import type { Link } from '../../cluster/members/link.ts';
import { ClusterError } from '../../errors.ts';
import { rememberHolders } from './known-nodes.ts';
import type { LifecycleParts, RoleLifecycle } from './parts.ts';
import { attemptStep, shutdownStepMs } from './shutdown.ts';

export interface WorkerParts extends LifecycleParts {
  heartbeat: HeartbeatLoop;
  link: Link;
}

export function createWorkerRole(parts: WorkerParts): RoleLifecycle {
  const { clock, config, link, heartbeat, state, logger } = parts;
  const { own: base, nodeId } = config;
  const over = new AbortController();
  return {
    updateEnded: link.queries.updateEnded,
    async runningUpdate() {
      const update = link.news()?.update;
      if (update !== undefined) return update;
      throw new ClusterError('unavailable', 'no voter has reported yet whether an update is running');
    },
    stepDown: async () => undefined,
    async start(signal, onUpdate) {
      let lastUpdate = '';
      link.onNews(({ holders, update }) => {
        rememberHolders({ base, nodeId, logger }, holders);
        if (lastUpdate !== JSON.stringify(update)) onUpdate();
        lastUpdate = JSON.stringify(update);
      });
      void link.run(over.signal);
      heartbeat.start();
      await heartbeat.touch();
      if (signal.aborted) return;
      state.notReady = '';
      void parts.upkeep(parts.ending.signal);
    },
    handOver: async () => undefined,
    async leave() {
      over.abort();
      await attemptStep(clock, shutdownStepMs, heartbeat.stop());
      await attemptStep(clock, shutdownStepMs, link.goodbye());
    },
    close: async () => undefined,
  };
}
