/** P4: at a commit, the checked process still runs, is healthy, has caught up and has its heartbeats in the store. */
import { keys } from '../../src/base/store-keys.ts';
import type { NodeRecord } from '../../src/cluster/members/records.ts';
import { readBack } from '../world/texts.ts';
import type { Checker, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

/** A change this close to the commit cannot be detected. */
const tooLateMs = 1_000;

export function checkProof(world: World): Checker {
  const endedMs = new Map<string, number>();
  const hosts = new Map([...world.hosts, ...world.spares].map((host) => [keys.node(host.id), host]));
  const proofs = new Map<string, { incarnation: string; seq: number; healthy: number }>();
  return {
    // A heartbeat counts once, as soon as it is stored, even if the worker has no acknowledgement yet.
    storePut(key, value) {
      const daemon = hosts.get(key)?.daemon;
      if (daemon == null) return;
      const { incarnation, seq } = readBack(value) as NodeRecord;
      if (incarnation !== daemon.incarnation) return;
      const before = proofs.get(key);
      const known = before?.incarnation === incarnation ? before : { incarnation, seq: 0, healthy: 0 };
      if (seq <= known.seq) return;
      proofs.set(key, { incarnation, seq, healthy: known.healthy + (daemon.wasHealthy ? 1 : 0) });
    },
    daemonEnded: ({ host }) => void endedMs.set(host.id, world.sched.now()),
    committed(host, trial) {
      const { daemon } = host;
      const now = world.sched.now();
      const words = `${host.id} is committed to ${trial.release.slice(0, 6)}`;
      if (daemon === null) {
        const recent = now - (endedMs.get(host.id) ?? 0) <= tooLateMs;
        if (!recent) world.violate('P4', `${words} and runs nothing`);
        return;
      }
      if (daemon.release !== trial.release)
        return world.violate('P4', `${words} and runs ${daemon.release.slice(0, 6)}`);
      const running = world.store.get(keys.update);
      const record = running === null ? null : recordOf(world, running.value);
      const task = record?.id === trial.updateId ? record.tasks.findLast((one) => one.nodeId === host.id) : undefined;
      if (task !== undefined && task.incarnationTrial !== '' && task.incarnationTrial !== daemon.incarnation) {
        return world.violate('P4', `${words} as another process than the one that was checked`);
      }
      const wanted = world.options.heartbeats;
      const proof = proofs.get(keys.node(host.id));
      const shown = proof?.incarnation === daemon.incarnation ? proof.healthy : 0;
      if (shown < wanted) {
        return world.violate('P4', `${words} after ${shown} heartbeats of this process, ${wanted} wanted`);
      }
      if (daemon.healthySinceMs === null && now - daemon.illSinceMs > tooLateMs) {
        return world.violate('P4', `${words} and is unhealthy for ${now - daemon.illSinceMs} ms`);
      }
      const lag = host.role === 'voter' ? world.group.lag(host.id) : 0;
      const slack = 2 * (world.options.maxLagEntries + 2_000);
      if (lag > slack) world.violate('P4', `${words} and is ${lag} entries behind`);
    },
  };
}
