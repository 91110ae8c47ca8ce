/** The lifecycle of a worker. It reports to a voter and gets the cluster state from it. It never leads. */

import { ClusterError } from '../../errors.ts';
import type { Beats } from '../../members/beats.ts';
import type { Link } from '../../members/link.ts';
import { farewellMs, within } from './farewell.ts';
import { noteHolders } from './note-holders.ts';
import type { LifeParts, Place } from './parts.ts';

export interface WorkerParts extends LifeParts {
  heartbeat: Beats;
  link: Link;
}

export function placeOfWorker(parts: WorkerParts): Place {
  const { clock, config, link, heartbeat, state, logger } = parts;
  const { own: base, nodeId } = config;
  const over = new AbortController();
  return {
    updateEnded: link.questions.updateEnded,
    async runningUpdate() {
      const update = link.news()?.update;
      if (update !== undefined) return update;
      throw new ClusterError('unavailable', 'no voter has reported yet whether an update is running');
    },
    stepDown: async () => undefined,
    async take(signal, onUpdate) {
      let told = '';
      link.onNews(({ holders, update }) => {
        noteHolders({ base, nodeId, logger }, holders);
        if (told !== JSON.stringify(update)) onUpdate();
        told = JSON.stringify(update);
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
      await within(clock, farewellMs, heartbeat.stop());
      await within(clock, farewellMs, link.goodbye());
    },
    close: async () => undefined,
  };
}
