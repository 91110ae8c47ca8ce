/**
 * P7: only verified releases count as good. A damaged release may run, marked as damaged, if nothing better exists. It
 * is never committed, is never the rollback target while an intact committed release exists, and never leads.
 */
import { damaged } from '../world/release-trees.ts';
import type { Checker, Host, World } from '../world/types.ts';

/** How long a leader may take to step down once it knows that it is damaged. It checks every second. */
const stepDownMs = 1_500;

const verbLock = '/run/verb.lock';

export function checkVerified(world: World): Checker {
  /** Releases that each host has committed, the first ones among them. */
  const proved = new Map<string, Set<string>>();
  const provedOn = (host: Host): Set<string> => {
    const known = proved.get(host.id) ?? new Set(host.furnished);
    proved.set(host.id, known);
    return known;
  };
  /** The release that each node rolled back from since its daemon last started. */
  const wentBack = new Map<string, { from: string; atMs: number }>();
  /** When each node last took the command lock. */
  const lockedMs = new Map<string, number>();
  /** Trials, by their id. */
  const begun = new Set<string>();
  const leadsSince = new Map<string, number>();
  return {
    diskChanged(host, _change, path) {
      if (path === verbLock && host.disk.find(verbLock) !== null) lockedMs.set(host.id, world.sched.now());
    },
    trialBegins(host, { id, release }) {
      wentBack.delete(host.id);
      // A power cut undid the end of this trial; the guard's next run decides.
      if (begun.has(id)) return;
      begun.add(id);
      const wrong = damaged(host, release);
      // The commit's verification finds damage that occurs while the command waits for its last check.
      const meanwhile = (host.rotten.get(release) ?? -1) >= (lockedMs.get(host.id) ?? 0);
      if (wrong !== null && !meanwhile)
        world.violate('P7', `${host.id} goes on trial with ${release.slice(0, 6)}: ${wrong}`);
    },
    committed(host, { release }) {
      provedOn(host).add(release);
      const wrong = damaged(host, release);
      if (wrong !== null) world.violate('P7', `${host.id} commits ${release.slice(0, 6)}: ${wrong}`);
    },
    trialOver: (host, { release }) => void wentBack.set(host.id, { from: release, atMs: world.sched.now() }),
    daemonStarts({ host, release, look }) {
      const { from, atMs } = wentBack.get(host.id) ?? { from: undefined, atMs: 0 };
      wentBack.delete(host.id);
      const wrong = damaged(host, release);
      if (wrong === null) return;
      const words = `${host.id} starts ${release.slice(0, 6)}: ${wrong}`;
      if (!host.rotten.has(release)) return world.violate('P7', words);
      // The release was damaged between the rollback and this start. Later starts detect that.
      const later = (host.rotten.get(release) ?? 0) > atMs;
      if (from === undefined || from === release || later) return;
      const better = [...provedOn(host)].find((hash) => hash !== from && damaged(host, hash) === null);
      if (better !== undefined) world.violate('P7', `${words}; it rolled back, and ${better.slice(0, 6)} is intact`);
      else if (look.damaged() === '') world.violate('P7', `${words}; it rolled back, and does not know`);
    },
    tick() {
      for (const { id, daemon } of world.hosts) {
        const leads = daemon?.leadership?.isLeader() === true && daemon.look.damaged() !== '';
        if (!leads || daemon.proc.frozenUntil > world.sched.now()) {
          leadsSince.delete(id);
          continue;
        }
        const since = leadsSince.get(id) ?? world.sched.now();
        leadsSince.set(id, since);
        if (world.sched.now() - since > stepDownMs) world.violate('P7', `${id} leads and is damaged`);
      }
    },
  };
}
